//go:build seeded

package sim

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// promises has the headings under which the manual gives its guarantees, by page.
var promises = map[string][]string{
	"guarantees.md":             {"Guarantees", "Broadcasts", "What else holds"},
	"keys.md":                   {"What holds", "When an id is forgotten"},
	"appendix/mesh.md":          {"What holds across nodes"},
	"appendix/replication.md":   {"When a delivery ends early"},
	"appendix/memory-topics.md": {"Where the storage shows"},
}

// withoutControl has words of the other sentences of the guarantees, by the reason why they have no control.
var withoutControl = map[string][]string{
	"it leads to other sentences": {"What survives a node failure", "A new leader asks", "The price is",
		"The exceptions to", "We call it a", "Keep the settings above off", "It would keep every message", "For replicated topics, see"},
	"it says what is not promised": {"may or may not be stored", "has a different id", "There is no order between", "may restore a deleted topic",
		"is also redelivered if", "only when that journal has a leader",
		"At most 64 MB", "stores nothing either", "a key has no order", "An id is forgotten early",
		"passes new messages to them", "The publish does not wait for that", "In a mesh of more than 31 nodes",
		"younger than 1.5 s at a crash", "may count as older", "only makes needless letters", "while its request is open makes none"},
	"the model checks it in scripts, and no fault is seeded yet": {"compares the time of the delete"},
	"the model allows any time; deliveries_test.go and the tests of packages set these cases up": {"While a node does not answer", "the node is silent",
		"until its last known timeout", "this was its last attempt"},
	"plans do not restart a node that buffers before its first join; newcomers_test.go does": {"gets all channels that the mesh has"},
	"the model misses these losses; doomed_test.go counts the messages":                      {"only a second for a node whose disk stalls", "Until that node has applied the delete"},
	"the model allows either way; cmd/server/leaders_test.go checks it":                      {"also names the nodes that drain"},
	"the model owes an ephemeral channel nothing; listeners_test.go counts its messages":     {"The first listener of a broadcast"},
	"plans pause no ephemeral queue; creates_test.go does":                                   {"The pause of an ephemeral"},
	"the model does not know where homes are; spread_test.go checks it":                      {"their homes on different nodes"},
	"the model allows either way; node/internal/relay/return_test.go checks it":              {"fetched for a consumer and never sent"},
	"the tests of node/internal/fence, of httpapi and of the clients set these cases up":     {"a try that was given up"},
	"the step await-due checks it in scripts, and no fault is seeded yet":                    {"A delayed message blocks only"},
	"the model allows either way; the tests of node/internal/durable compare the storages": {"Settings, actions and counters", "`backend_depth`",
		"a deferred publish that becomes due", "messages of a drained node", "letters that are sent back",
		"in flight or requeued at a restart"},
}

// sentencesOf returns the sentences of a page, without links and emphasis. It leaves out headings, also of tables, and lists, which hold the
// exceptions.
func sentencesOf(page string) []string {
	page = regexp.MustCompile(`(?m)^#.*|^\|.*\n\|-.*|^- .*(\n  .*)*|\]\([^)]*\)|\[|\*\*`).ReplaceAllString(page, "")
	var all []string
	for _, sentence := range regexp.MustCompile(`\.\s|\|\n|\n\n`).Split(page, -1) {
		if words := strings.Fields(sentence); len(words) > 0 {
			all = append(all, strings.Join(words, " "))
		}
	}
	return all
}

// promisedSentences returns the sentences from each heading of promises to the next heading.
func promisedSentences(t *testing.T) []string {
	t.Helper()
	var all []string
	for name, headings := range promises {
		page, err := os.ReadFile("../../../docs/" + name)
		if err != nil {
			t.Fatal(err)
		}
		for _, heading := range headings {
			_, rest, found := strings.Cut(string(page), "# "+heading+"\n")
			if !found {
				t.Fatalf("docs/%s has no heading %q", name, heading)
			}
			section, _, _ := strings.Cut(rest, "\n#")
			all = append(all, sentencesOf(section)...)
		}
	}
	return all
}

func TestSeededFaultsAreFoundForEachSentence(t *testing.T) {
	var quotes []string
	for _, some := range withoutControl {
		quotes = append(quotes, some...)
	}
	for row, all := range controls {
		for _, c := range all {
			if row != otherPages {
				quotes = append(quotes, c.sentence)
			}
		}
	}
	sentences := promisedSentences(t)
	for _, sentence := range sentences {
		if !slices.ContainsFunc(quotes, func(quote string) bool { return strings.Contains(sentence, quote) }) {
			t.Errorf("neither controls nor withoutControl quote this sentence: %s", sentence)
		}
	}
	for _, quote := range quotes {
		if !strings.Contains(strings.Join(sentences, "\n"), quote) {
			t.Errorf("the guarantees no longer say %q; quote the new words if they were only reworded, and restore the promise otherwise", quote)
		}
	}
}
