package client

import (
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/nsqio/go-nsq"
)

func TestEveryMethodOfGoNsqExists(t *testing.T) {
	for theirs, ours := range map[reflect.Type]reflect.Type{
		reflect.TypeFor[*nsq.Consumer](): reflect.TypeFor[*Consumer](),
		reflect.TypeFor[*nsq.Producer](): reflect.TypeFor[*Producer](),
	} {
		for want := range theirs.Methods() {
			got, ok := ours.MethodByName(want.Name)
			if !ok || signature(got) != strings.ReplaceAll(signature(want), "nsq.logger", "client.Logger") {
				t.Errorf("%v lacks %s(%s", ours, want.Name, signature(want))
			}
		}
	}
}

// signature returns the type of a method from the end of its receiver.
func signature(m reflect.Method) string {
	_, rest, _ := strings.Cut(m.Type.String(), m.Type.In(0).String())
	return rest
}

func TestEveryFieldOfConfigIsReadOrDocumented(t *testing.T) {
	files, _ := filepath.Glob("*.go")
	var text []byte
	for _, file := range append(files, "watch/mesh.go", "../../docs/appendix/go-client.md") {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.HasSuffix(file, "_test.go") {
			text = append(text, b...)
		}
	}
	for field := range reflect.TypeFor[nsq.Config]().Fields() {
		if field.IsExported() && field.Name != "BackoffMultiplier" && // go-nsq's BackoffStrategy reads that
			!regexp.MustCompile(`config\.`+field.Name+`\b|`+"`"+field.Name+"`").Match(text) {
			t.Errorf("Config.%s is neither read nor named in docs/appendix/go-client.md", field.Name)
		}
	}
}
