package keyring

import (
	"bytes"
	"encoding/base64"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

// keyring runs "nsqmesh keyring" with an input.
func keyring(input string, args ...string) (status int, out, errOut string) {
	var o, e bytes.Buffer
	status = Command().Run(args, cli.Stdio{In: strings.NewReader(input), Out: &o, Err: &e})
	return status, o.String(), e.String()
}

// ids returns the key ids that "keyring list" prints, in order.
func ids(t testing.TB, file string) (all []string) {
	t.Helper()
	status, out, errOut := keyring("", "list", "--file="+file)
	if status != 0 {
		t.Fatalf("list: %s", errOut)
	}
	for line := range strings.Lines(out) {
		all = append(all, strings.Fields(line)[0])
	}
	return all
}

func TestAKeyFileIsEdited(t *testing.T) {
	file := filepath.Join(t.TempDir(), "gossip.keys")
	_, fresh, _ := keyring("", "generate")
	key, err := base64.StdEncoding.DecodeString(strings.TrimSpace(fresh))
	if err != nil || len(key) != 32 {
		t.Fatalf("got key %q, %v, want 32 bytes in base64", fresh, err)
	}
	if status, out, errOut := keyring("", "generate", "--file="+file); status != 0 || !strings.Contains(out, "  256 bits  encrypts, decrypts\n") {
		t.Fatalf("generate: %s %s", out, errOut)
	}
	if info, err := os.Stat(file); err != nil || info.Mode() != 0o600 {
		t.Errorf("got mode %v, %v, want 0600", info.Mode(), err)
	}
	old, other := ids(t, file)[0], Fingerprint(key)
	if err := os.Chmod(file, 0o640); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		input string
		args  []string
		want  []string
		fails string // part of the expected error
	}{
		{"", []string{"generate"}, []string{old}, "exists"},
		{fresh, []string{"add"}, []string{old, other}, ""},
		{fresh, []string{"add"}, []string{old, other}, "already"},
		{"no key\n", []string{"add"}, []string{old, other}, "not base64"},
		{fresh + fresh, []string{"add"}, []string{old, other}, "2 keys"},
		{"", []string{"remove", old}, []string{old, other}, "encrypts"},
		{"", []string{"use", "01234567"}, []string{old, other}, "no key 01234567"},
		{"", []string{"use", old}, []string{old, other}, ""},
		{"", []string{"use", other}, []string{other, old}, ""},
		{"", []string{"remove", "01234567"}, []string{other, old}, "no key"},
		{"", []string{"remove", old}, []string{other}, ""},
	} {
		status, _, errOut := keyring(step.input, append(step.args, "--file="+file)...)
		if (status != 0) != (step.fails != "") || !strings.Contains(errOut, step.fails) {
			t.Errorf("%v: status %d, %s", step.args, status, errOut)
		}
		if strings.Contains(errOut, strings.TrimSpace(fresh)) {
			t.Errorf("%v shows a key: %s", step.args, errOut)
		}
		if got := ids(t, file); !slices.Equal(got, step.want) {
			t.Errorf("after %v: %v, want %v", step.args, got, step.want)
		}
	}
	if info, err := os.Stat(file); err != nil || info.Mode() != 0o640 {
		t.Errorf("after an edit got mode %v, %v, want 0640", info.Mode(), err)
	}
	if left, _ := filepath.Glob(file + ".*"); left != nil {
		t.Errorf("left behind: %v", left)
	}
}

func TestAnEditKeepsComments(t *testing.T) {
	one, two := base64.StdEncoding.EncodeToString(NewKey()), base64.StdEncoding.EncodeToString(NewKey())
	f, err := parseKeyFile("# ours\n" + one + "\n\n# the next one\n" + two + "\n")
	if err != nil {
		t.Fatal(err)
	}
	if err := f.use(Fingerprint(f.keys()[1])); err != nil {
		t.Fatal(err)
	}
	if got, want := string(f.text()), "# ours\n"+two+"\n"+one+"\n\n# the next one\n"; got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

func TestKeyringCommandLines(t *testing.T) {
	file := filepath.Join(t.TempDir(), "gossip.keys")
	keyring("", "generate", "--file="+file)
	for name, args := range map[string][]string{
		"nothing to do":             nil,
		"something else":            {"rotate", "--file=" + file},
		"no file":                   {"list"},
		"a key on the command line": {"add", "--file=" + file, "MDEyMzQ1Njc4OWFiY2RlZg=="},
		"no id":                     {"use", "--file=" + file},
		"two ids":                   {"remove", "--file=" + file, "a", "b"},
	} {
		if status, _, errOut := keyring("", args...); status != cli.ExitUsage || errOut == "" {
			t.Errorf("%s: status %d, %q", name, status, errOut)
		}
	}
	if status, _, errOut := keyring("", "list", "--file=/does/not/exist"); status != cli.ExitFault || !strings.Contains(errOut, "no such file") {
		t.Errorf("no such file: %d %s", status, errOut)
	}
}

func TestGossipKeys(t *testing.T) {
	const key16, key32 = "MDEyMzQ1Njc4OWFiY2RlZg==", "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY="
	for name, c := range map[string]struct {
		text  string
		sizes []int // nil: refused
	}{
		"one":                      {key32, []int{32}},
		"two, comments and spaces": {"# new\n " + key32 + " \r\n\n#old\n" + key16 + "\n", []int{32, 16}},
		"as Windows saves it":      {"\xef\xbb\xbf" + key32 + "\r\n" + key16 + "\r\n", []int{32, 16}},
		"UTF-16":                   {"\xff\xfeM\x00D\x00E\x00y\x00", nil},
		"none":                     {"# nothing yet\n", nil},
		"a password":               {"correct horse", nil},
		"too short":                {"MDEy", nil},
	} {
		keys, err := ReadFile(tempFile(t, c.text))
		if (err != nil) != (c.sizes == nil) || len(keys) != len(c.sizes) {
			t.Errorf("%s: %d keys, %v", name, len(keys), err)
			continue
		}
		for i, size := range c.sizes {
			if len(keys[i]) != size {
				t.Errorf("%s: key %d has %d bytes, want %d", name, i, len(keys[i]), size)
			}
		}
		if err != nil && strings.Contains(err.Error(), strings.TrimSpace(c.text)) {
			t.Errorf("%s: the error shows the key: %v", name, err)
		}
	}
	if keys, err := ReadFile(""); keys != nil || err != nil {
		t.Errorf("no file: %v, %v", keys, err)
	}
}

func tempFile(t testing.TB, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
