package homes

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// location is one journal: a replicated one, or one of the two of a node. The zero value is none.
type location struct {
	// safety is the journal's number of replicas or, for a node's own, its durability.
	safety policy.Safety

	// id is the id of the replicated journal, or else of the node.
	id string
}

func (p location) isZero() bool    { return p.id == "" }
func (p location) journal() string { return durable.JournalOf(p.home(), p.safety) }
func (p location) String() string  { return fmt.Sprintf("%d/%s", p.safety, p.id) }

func (p location) home() policy.Home {
	if p.safety.Replicated() {
		return policy.Home{Replicas: int(p.safety), ID: p.id}
	}
	return policy.Home{Replicas: 1, ID: p.id}
}

func parseLocation(text string) location {
	safety, id, _ := strings.Cut(text, "/")
	n, _ := strconv.Atoi(safety) // parseRecord compares the result with the text
	return location{policy.Safety(n), id}
}

// lineage identifies a sequence of homes of which each was handed over to the next. An election begins
// a new one.
type lineage struct {
	// generation is 1 for a topic's first home, and rises whenever a lost home is given up.
	generation uint64

	// seniority decides between two lineages of one generation, as from both sides of a split. It is
	// the inverted time of the election, so the earlier one wins.
	seniority uint64
}

// record says where the home of a topic is. Only the leader of that journal writes the next one of its
// lineage. The zero value is none.
type record struct {
	lineage

	// step orders the records of a lineage. It rises when a handover begins, is called off or completes.
	step uint64

	// at is the present home.
	at location

	// to is the target of the handover that is under way, or zero.
	to location
}

// String encodes where a home is. Fixed-width numbers make newer records sort later, so gossip keeps the greatest.
func (r record) String() string {
	if r.at.isZero() {
		return ""
	}
	return fmt.Sprintf("%08x %016x %08x %v %v", r.generation, r.seniority, r.step, r.at, r.to)
}

// parseRecord returns the zero value for any text that String does not return. It ignores further words.
func parseRecord(text string) record {
	const length = 5
	words := strings.Split(text, " ")
	if len(words) < length {
		return record{}
	}
	number := func(word string) uint64 {
		n, _ := strconv.ParseUint(word, 16, 64) // the result is compared with the text
		return n
	}
	r := record{lineage{number(words[0]), number(words[1])}, number(words[2]), parseLocation(words[3]), parseLocation(words[4])}
	if r.String() != strings.Join(words[:length], " ") {
		return record{}
	}
	return r
}

// towards returns the record that begins a handover or, with no location, calls one off.
func (r record) towards(to location) record { return record{r.lineage, r.step + 1, r.at, to} }

// arrived returns the record that completes the handover.
func (r record) arrived() record { return record{lineage: r.lineage, step: r.step + 1, at: r.to} }

// replaced returns the record of a home that is chosen without a handover, which supersedes r. The time is inverted, so
// that the earlier choice wins if both sides of a split make one.
func (r record) replaced(at location, now int64) record {
	return record{lineage: lineage{r.generation + 1, uint64(math.MaxInt64 - now)}, at: at}
}

// role says what a journal's messages of a topic are to a handover. All but active ones are hidden.
type role string

const (
	active   role = "settled"  // the messages are in use; the text is stored in journals
	clearing role = "clearing" // they are in the way of the copy, and go to the home first
	arriving role = "arriving" // they are the copy, which may be incomplete
	leaving  role = "leaving"  // they are the original, and the copy counts
)

// note is the last record that a journal had a part in.
type note struct {
	role role
	record
}

func (n note) String() string { return string(n.role) + " " + n.record.String() }

func parseNote(text string) note {
	name, rest, _ := strings.Cut(text, " ")
	return note{role(name), parseRecord(rest)}
}

// marks says, for each role, what a later leader of the journal does with the messages.
var marks = map[role]durable.Mark{active: durable.Shown, clearing: durable.Hidden, arriving: durable.Copy, leaving: durable.Hidden}

// set records a handover's phase in the topic's journal, ahead of all later writes. It does not wait for the disk.
func (n note) set(p durable.Part) { p.SetNote(marks[n.role], n.String()) }

// write records a handover's phase in the topic's journal, and waits for the disk.
func (n note) write(p durable.Part) error {
	n.set(p)
	return p.Sync()
}

// isObsolete reports whether the messages that a handover has hidden can be dropped, given where the home is later:
// they are the copy of a cancelled handover, or the original of a completed one. The original stays if the new home has
// since been given up as lost, because the copy may never have been used.
func (n note) isObsolete(later record) bool {
	cancelled, givenUp := later != n.arrived(), later.lineage != n.lineage
	return (n.role == arriving && cancelled) || (n.role == leaving && !givenUp)
}
