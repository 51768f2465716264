package cli

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/textfile"
)

// Token is the secret with which a command logs in: the token of a user, or a secret for an authorization server. Its zero value is none.
type Token struct {
	flag        string
	given, file string
}

// Add declares the flags --NAME and --NAME-file. whose ends their help, as in "for the mesh".
func (t *Token) Add(f *Flags, name, whose string) {
	t.flag = name
	if f.Lookup(name) == nil { // nsqmesh user has a --token of its own
		f.Add(&t.given, name, "`token` "+whose+"; other users of the host can see it here (default $"+t.variable()+")")
	}
	f.Add(&t.file, name+"-file", "`file` that holds the token")
}

func (t *Token) variable() string {
	return EnvPrefix + strings.ToUpper(strings.ReplaceAll(t.flag, "-", "_"))
}

// maxToken is longer than any token, signed claims included.
const maxToken = 16 << 10

// Read returns the token of the flags or else of the environment, or nothing.
func (t *Token) Read(std Stdio) (token string, err error) {
	switch {
	case t.flag == "": // the command has not called Add
		return "", nil
	case t.given != "" && t.file != "":
		return "", WrongUsage("use --%s or --%[1]s-file, not both", t.flag)
	case t.file != "":
		text, err := textfile.ReadFile(t.file)
		if err != nil {
			return "", fmt.Errorf("read --%s-file: %w", t.flag, err)
		}
		token = strings.TrimSpace(string(text))
	default:
		token = strings.TrimSpace(cmp.Or(t.given, LookupVariable(std.Environ, t.variable())))
	}
	emptyFile := t.file != "" && token == ""
	if emptyFile || len(token) > maxToken || strings.ContainsFunc(token, func(r rune) bool { return r < ' ' }) {
		return "", WrongUsage("the %s must be one line of text", t.flag)
	}
	return token, nil
}

// secrets matches, after a first part that may stay, our tokens, the password of a URL and the value of go-nsq's option auth_secret.
var secrets = regexp.MustCompile(`(nsq_)[A-Z2-7]{26,}|(node_)[0-9a-f]{64}|(://[^/:@\s]*:)[^/\s]+(@)|(auth.?sec\w*[,=])[^\s"]+`)

// HideSecrets returns the text of an error without the secrets that a mistyped command line may have put into it.
func HideSecrets(text string) string {
	return secrets.ReplaceAllString(text, "${1}${2}${3}${5}***${4}") // keeps each secret's prefix, and a URL's "@" (4)
}
