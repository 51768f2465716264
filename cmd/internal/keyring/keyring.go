// Package keyring reads the gossip key file for a node, and implements "nsqmesh keyring", which edits it.
//
// A file is replaced as a whole and keeps its owner and mode. A key never appears in an error or in a log, only its fingerprint.
package keyring

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"os"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/textfile"
)

const keyringManual = `nsqmesh keyring generates keys for gossip and edits the file that
--gossip-key-file names. A node reads that file when it starts and on SIGHUP.

usage: nsqmesh keyring generate [--file=FILE]    print a key, or create a file
       nsqmesh keyring list --file=FILE          the ids of all keys
       nsqmesh keyring add --file=FILE           a key from standard input
       nsqmesh keyring use --file=FILE ID        encrypt with this key
       nsqmesh keyring remove --file=FILE ID     remove this key

The first key encrypts, all of them decrypt. An id is the same on every node and
does not reveal the key. To change the key of a running mesh, do each step on
all nodes before the next one, and send SIGHUP to the node after each:

    nsqmesh keyring generate > new.key
        on one host; copy it to the others

    nsqmesh keyring add --file=/etc/nsqmesh/gossip.keys < new.key
        all nodes can decrypt with the new key

    nsqmesh keyring use --file=/etc/nsqmesh/gossip.keys NEW-ID
        all nodes encrypt with it

    nsqmesh keyring remove --file=/etc/nsqmesh/gossip.keys OLD-ID
        the old key no longer works

To give a running mesh its first key, restart its nodes with --gossip-key-step.
`

func Command() cli.Command {
	return cli.ToolCommand("keyring", "generate and rotate the keys that encrypt gossip", keyringManual, func(f *cli.Flags) cli.Run {
		t := &keyringTool{}
		f.Add(&t.file, "file", "the key `file`")
		return t.run
	})
}

type keyringTool struct {
	file string
}

func (t *keyringTool) run(ctx context.Context, words []string, std cli.Stdio) error {
	verb, id := words[0], words[len(words)-1]
	if t.file == "" && verb != "generate" {
		return cli.WrongUsage("--file is missing")
	}
	switch verb {
	case "generate":
		return t.generate(std)
	case "list":
		return t.list(std)
	case "add":
		text, err := cli.Interruptibly(ctx, func() ([]byte, error) { return textfile.Read(std.In) })
		if err != nil {
			return fmt.Errorf("read key: %w", err)
		}
		key, err := parseKey(string(text))
		if err != nil {
			return fmt.Errorf("read key: %w", err)
		}
		return cli.Done(std, t.edit(func(f *keyFile) error { return f.add(key) }), "added key %s", Fingerprint(key))
	case "use":
		return cli.Done(std, t.edit(func(f *keyFile) error { return f.use(id) }), "key %s encrypts", id)
	default:
		return cli.Done(std, t.edit(func(f *keyFile) error { return f.remove(id) }), "removed key %s", id)
	}
}

func (t *keyringTool) generate(std cli.Stdio) error {
	key := NewKey()
	if t.file == "" {
		std.HideOutput()
		text := base64.StdEncoding.EncodeToString(key)
		return std.Show(map[string]string{"key": text}, func(std cli.Stdio) { fmt.Fprintln(std.Out, text) })
	}
	err := files.Edit(t.file, func(target string) error {
		if _, err := os.Stat(target); err == nil {
			return fmt.Errorf("%s exists: use keyring add to add a key to it", t.file)
		}
		f := &keyFile{}
		return errors.Join(f.add(key), f.write(target))
	})
	if err != nil {
		return err
	}
	return t.list(std)
}

func (t *keyringTool) edit(change func(*keyFile) error) error {
	return files.Edit(t.file, func(target string) error {
		f, err := readKeyFile(target)
		if err != nil {
			return err
		}
		if err := change(f); err != nil {
			return fmt.Errorf("%s: %w", t.file, err)
		}
		return f.write(target)
	})
}

func (t *keyringTool) list(std cli.Stdio) error {
	f, err := readKeyFile(t.file)
	if err != nil {
		return err
	}
	type row struct {
		ID       string `json:"id"`
		Bits     int    `json:"bits"`
		Encrypts bool   `json:"encrypts"` // all decrypt
	}
	rows := []row{}
	for n, key := range f.keys() {
		rows = append(rows, row{Fingerprint(key), 8 * len(key), n == 0})
	}
	return std.Show(rows, func(std cli.Stdio) {
		for _, r := range rows {
			fmt.Fprintf(std.Out, "%s  %d bits  %s\n", r.ID, r.Bits, map[bool]string{true: "encrypts, decrypts", false: "decrypts"}[r.Encrypts])
		}
	})
}
