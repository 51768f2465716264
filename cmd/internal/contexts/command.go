package contexts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
)

const manual = `nsqmesh context saves the address of a mesh under a name, with its token file
and TLS options.

usage: nsqmesh context list
       nsqmesh context info [CONTEXT]    by default the one in use
       nsqmesh context create NAME --address=ADDRESS
       nsqmesh context use CONTEXT       for all commands from now on
       nsqmesh context unset             back to the node on this host
       nsqmesh context delete CONTEXT

    nsqmesh context create prod --address=mq1:4171 --token-file=prod.token

    nsqmesh context use prod

    nsqmesh topic list --context=staging
        another one, for one command

A command that is given an address, by an option or a variable, trusts the
CA file of the context in use, but does not use its login. For one node with
the whole context, add --context to --nsqd-tcp-address or --nsqd-http-address.

The files are in ~/.config/nsqmesh/contexts, or under $XDG_CONFIG_HOME, and hold
the path of the token, never the token.
`

// Command returns the command that edits contexts.
func Command() cli.Command {
	return cli.ToolCommand("context", "save the addresses of meshes", manual, func(f *cli.Flags) cli.Run {
		t := &tool{flags: f}
		f.Add(&cli.Once{Text: new(string)}, address, "`address` of any HTTP port of a node")
		f.Add(new(string), tokenFile, "`file` with the token to log in with")
		f.Add(new(string), rootCA, "PEM `file` of the CAs that sign the nodes' certificates")
		f.Add(new(string), cert, "PEM `file` of a client certificate")
		f.Add(new(string), key, "PEM `file` of its key")
		f.Add(new(bool), skipVerify, "accept any certificate of a node")
		f.Add(&t.overwrite, "overwrite", "replace a context of that name, with all its options")
		return t.run
	})
}

type tool struct {
	flags     *cli.Flags
	overwrite bool
	store     store
}

// row is a context in JSON.
type row struct {
	Name    string  `json:"name"`
	InUse   bool    `json:"in_use"`
	Options options `json:"options"`
}

func (t *tool) run(_ context.Context, words []string, std cli.Stdio) error {
	t.store = openStore(std.Environ)
	for _, name := range savedOptions {
		if t.flags.Given(name) && words[0] != "create" {
			return cli.WrongUsage("--%s is only for context create", name)
		}
	}
	switch words[0] {
	case "list":
		return t.list(std)
	case "info":
		return t.info(words[1:], std)
	case "create":
		return cli.Done(std, t.create(words[1]), "saved context %s (nsqmesh context use %[1]s makes it current)", words[1])
	case "use":
		return t.use(words[1], std)
	case "unset":
		return cli.Done(std, t.store.setCurrent(""), "no context is current")
	}
	return t.delete(words[1], std)
}

func (t *tool) list(std cli.Stdio) error {
	names, err := t.store.names()
	if err != nil {
		return err
	}
	inUse, failed := inEffect(std.Environ)
	rows, table := []row{}, &cli.Table{Head: []string{"CONTEXT", "ADDRESS", "TOKEN FILE", "STATE"}}
	for _, name := range names {
		o, err := t.store.load(name)
		failed = errors.Join(failed, err)
		state := ""
		if name == inUse {
			state = "in use"
		}
		rows = append(rows, row{name, name == inUse, o})
		table.Add(name, o[address], o[tokenFile], state)
	}
	err = table.Show(std, map[string]any{"contexts": rows}, "no contexts (nsqmesh context create NAME --address=ADDRESS)")
	return cmp.Or(err, failed)
}

func (t *tool) info(words []string, std cli.Stdio) error {
	inUse, err := inEffect(std.Environ)
	name := inUse
	if len(words) > 0 {
		name = words[0]
	} else if name == "" {
		return cmp.Or(err, cli.NotFound("no context is in use"))
	}
	o, err := t.store.load(name)
	if err != nil {
		return err
	}
	return std.Show(row{name, name == inUse, o}, func(std cli.Stdio) {
		fmt.Fprintln(std.Out, "context", name)
		for _, option := range savedOptions {
			if o[option] != "" {
				fmt.Fprintf(std.Out, "  --%s=%s\n", option, o[option])
			}
		}
	})
}

func (t *tool) create(name string) error {
	o := options{}
	for _, option := range savedOptions {
		if t.flags.Given(option) {
			o[option] = t.flags.Lookup(option).Value.String()
		}
	}
	switch {
	case o[address] == "":
		return cli.WrongUsage("--address is missing")
	case strings.ContainsAny(o[address], "@, "):
		return cli.WrongUsage("--address takes one address, without a user or password")
	case (o[cert] == "") != (o[key] == ""):
		return cli.WrongUsage("--%s and --%s go together", cert, key)
	}
	mesh := cluster.Flags{Lookupds: []string{o[address]}}
	if _, err := mesh.Open(cli.Stdio{}); err != nil { // Open checks the address without contacting it
		return err
	}
	for _, option := range []string{tokenFile, rootCA, cert, key} {
		if !t.flags.Given(option) {
			continue
		}
		path, err := stablePath(o[option])
		if err != nil {
			return fmt.Errorf("--%s: %w", option, err)
		}
		o[option] = path
	}
	return t.store.save(name, o, t.overwrite)
}

// stablePath returns a path under which later commands find a file, from any directory.
func stablePath(path string) (string, error) {
	info, err := os.Stat(path)
	if err != nil {
		return "", err
	}
	if !info.Mode().IsRegular() {
		return "", fmt.Errorf("%s is not a regular file", path)
	}
	return filepath.Abs(path)
}

func (t *tool) use(name string, std cli.Stdio) error {
	o, err := t.store.load(name)
	if err != nil {
		return err
	}
	if variable := cmp.Or(firstSet(std.Environ, addressVariables...), firstSet(std.Environ, contextVariable)); variable != "" {
		fmt.Fprintf(std.Err, "note: $%s is set, and wins over the current context\n", variable)
	}
	return cli.Done(std, t.store.setCurrent(name), "the current context is %s (%s)", name, o[address])
}

func (t *tool) delete(name string, std cli.Stdio) error {
	if err := t.store.remove(name); err != nil {
		return err
	}
	current, err := t.store.current()
	if current == name {
		return cli.Done(std, t.store.setCurrent(""), "deleted context %s; no context is current", name)
	}
	return cli.Done(std, err, "deleted context %s", name)
}
