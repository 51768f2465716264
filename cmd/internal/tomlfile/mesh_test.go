package tomlfile

import (
	"reflect"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

const shop = `[policy."orders*"]
Max_Depth = "100k"
relay = false
filter = '/type=a\"b'

[topic."orders.eu"]
channels = [
  "billing", # [[[
  "mail",
]
[topic.idle]
[end]
`

var mistakes = map[string]string{
	"# nothing\n":                                       "f is empty",
	"[topic.a]\n[topic.b\n[end]":                        "f:2: ",
	"[policy.a]\nretain =\n[end]":                       "f:2: ",
	"[policy.a]\nretain = 1h\n":                         "f:2: ",
	"[topic.a]\n\n[topic.a]\n":                          "f:3: ",
	"[topic.a]\nchannels = ['a']\nchannels = ['b']\n":   "f:3: ",
	"[topic.a]\n<<<<<<< HEAD\n":                         "f:2: ",
	"\n[topics.a]":                                      "f:2: unexpected key topics",
	"\n[[topic]]\nname = 'a'":                           "f:2: unexpected key topic",
	"[Topic.a]\n[topic.b]":                              "f:2: topic is spelt in two ways",
	"\n[topic.a.b]":                                     `f:2: a name with a dot needs quotes, as in [topic."a.b"]`,
	"\n[policy.a.b]\nretain = '1h'":                     "f:2: a pattern with a dot",
	"[topic.a]\nreplicas = 3":                           "f:2: unknown key replicas",
	"[topic.a]\nchannels = ['a', 1]":                    "f:2: channels must be a list",
	"[policy.a]\r\nretain = '1h'\r\nMAX_DEPTH = -1\r\n": "f:3: invalid policy: a: max-depth",
	"\n[policy.'a b']\nretain = '1h'":                   "f:2: invalid policy",
	"[end]\nchannels = []":                              "f:2: channels comes after [end]",
	"\na = " + strings.Repeat("[", 100):                 "f:2: more than 32 levels",
	strings.Repeat(`"a".`, 100) + "a = 1":               "f:1: more than 32 levels",
}

func TestMistakesNameTheirLine(t *testing.T) {
	for text, want := range mistakes {
		if _, err := ParseMesh("f", text); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}

func TestProblemsOfANodeGetTheirLines(t *testing.T) {
	m, err := ParseMesh("f", shop)
	if err != nil {
		t.Fatal(err)
	}
	err = m.Explain([]api.Problem{
		{Key: api.QueueName{Topic: "orders.eu", Channel: "mail"}.Key(), Text: "c"},
		{Key: api.PolicyKey("orders*", "max-depth"), Text: "b"},
		{Key: api.QueueName{Topic: "pruned"}.Key(), Text: "a"},
	})
	if want := "f: a\nf:2: b\nf:9: c"; err.Error() != want {
		t.Errorf("got %q, want %q", err, want)
	}
}

func TestOnlyAWholeFileCountsAsWhole(t *testing.T) {
	whole, _ := ParseMesh("f", shop)
	texts := []string{shop + "[topic.late]", FormatMesh(api.Export{Definition: whole.Definition, Gaps: []string{"down\n[end]"}})}
	for size := range len(shop) - 1 {
		texts = append(texts, shop[:size])
	}
	for _, text := range texts {
		if m, err := ParseMesh("f", text); err == nil && m.Whole {
			t.Errorf("%q counts as whole", text)
		}
	}
}

func FuzzMeshFile(f *testing.F) {
	f.Add(shop)
	for text := range mistakes {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		m, err := ParseMesh("f", text)
		if err != nil {
			return
		}
		written := FormatMesh(api.Export{Definition: m.Definition})
		again, err := ParseMesh("f", written)
		if err != nil || !again.Whole || !reflect.DeepEqual(again.Definition, m.Definition) {
			t.Fatalf("%v is written as\n%s\nand read back differently: %v", m.Definition, written, err)
		}
	})
}
