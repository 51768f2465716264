package backup

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/sleep"
)

// State is a node's answer to GET /backup.
type State struct {
	ID         string        `json:"id"`
	Generation uint64        `json:"generation"`
	Moves      uint64        `json:"moves"` // rises after messages were copied to another queue, before they leave the old one
	Draining   bool          `json:"draining"`
	MaxMsgSize int64         `json:"max_msg_size"`
	Members    []Member      `json:"members"` // this node too
	Policies   []policy.Rule `json:"policies"`
	Topics     []Topic       `json:"topics"`  // of the whole mesh; InMemory is of this node
	Copies     []string      `json:"copies"`  // the replicated journals of which this node has a replica
	Leads      []string      `json:"leads"`   // those of them that it certainly leads
	Streams    []Stream      `json:"streams"` // in these and in its local journals

	Mesh     string `json:"mesh,omitempty"`     // its id, if it has one
	Unjoined bool   `json:"unjoined,omitempty"` // the node has seeds, and has never met another one
	Holds    bool   `json:"holds,omitempty"`    // it keeps the streams as they are now, under the name that it was asked for
	Loads    bool   `json:"loads,omitempty"`    // POST /restore knows the argument log

	Target *Target `json:"target,omitempty"` // only in a survey without a hold
}

// Target holds what the plan of a restore needs to know of a node.
type Target struct {
	Room             int64    `json:"room"`               // free bytes of its disk, less the reserve
	MaxTopics        int      `json:"max_topics"`         // 0 is no limit
	MaxTopicChannels int      `json:"max_topic_channels"` // 0 is no limit
	Topics           []string `json:"topics"`             // that it has itself
	Published        []string `json:"published"`          // those of them that got messages since it started
}

// Member is a node as another one knows it.
type Member struct {
	ID    string `json:"id"`
	Name  string `json:"name"`
	HTTP  string `json:"http"`
	Alive bool   `json:"alive"`
	Old   bool   `json:"old"`   // always false
	Local bool   `json:"local"` // it has journals of which no other node has a replica

	// Remembered is set if the node knows only its id and name, as after a restart. It may have any messages.
	Remembered bool `json:"remembered,omitempty"`

	// Sidecar is set for a sidecar without replicas. It is not waited for, and a restore gives it no messages.
	Sidecar bool `json:"sidecar,omitempty"`
}

// Stream is a numbered sequence of a topic's messages in a journal.
type Stream struct {
	Journal string `json:"journal"` // unique in the mesh
	Name    string `json:"name"`    // unique in the journal
	Topic   string `json:"topic"`
	Last    uint64 `json:"last"`
	Hold    string `json:"hold,omitempty"` // the state to read it from; none is the current one

	Moving bool `json:"moving,omitempty"` // a move hides it, so another journal may have the same messages
}

// Page is a node's answer to GET /backup/messages: a part of a stream.
type Page struct {
	Next uint64 // number at which to continue
	Lost uint64 // messages that were skipped because they are damaged
	Batch
}

// Encode returns the body of GET /backup/messages: Next and Lost as unsigned varints, and then the batch.
func (p *Page) Encode() []byte {
	return p.Append(binary.AppendUvarint(binary.AppendUvarint(nil, p.Next), p.Lost))
}

func decodePage(encoded []byte) (p Page, err error) {
	r := message.Reader{Rest: encoded}
	p.Next, p.Lost = r.Uint(), r.Uint()
	p.Batch, err = DecodeBatch(r.Rest)
	return p, err
}

// Client sends requests to the HTTP API of nodes. It decodes a JSON answer into into, and gives a *string the answer as it is.
type Client interface {
	Get(ctx context.Context, address, path string, query url.Values, into any) error
	Post(ctx context.Context, address, path string, query url.Values, content []byte, into any) error
}

// CodedError is a Client's error for a request that a node has refused. After any other error a restore asks whether the batch is stored.
type CodedError interface {
	error
	// Code returns the part of the node's message before the colon, such as NotStored.
	Code() string
}

// Mesh is the mesh to back up, or to restore into.
type Mesh struct {
	Client    Client
	Addresses []string      // of the nsqd HTTP APIs of some nodes, which name the others
	Wait      time.Duration // for an obstacle to go away, such as a node that is down

	// Progress is called with the messages done so far and their bytes, and Waiting when an obstacle appears. Both may be nil.
	Progress func(messages, bytes int64)
	Waiting  func(obstacle string)

	members map[string]Member // of the last survey
}

const (
	surveyTimeout = 10 * time.Second
	retryPause    = 250 * time.Millisecond
)

// survey holds what all nodes that could be reached say about themselves.
type survey struct {
	nodes           []surveyed // sorted by id
	absent          []Member   // that all of them count as down
	unreachable     []string   // why others have not answered
	skippedSidecars []Member   // sidecars that have not answered; they are in neither of those lists
}

type surveyed struct {
	Member
	*State
}

func (m *Mesh) survey(ctx context.Context) (*survey, error) { return m.surveyWith(ctx, nil) }

// surveyWith collects the state of all nodes from GET /backup: first of the known addresses, then of each live member
// that an answer names. Members without an answer are listed by cause. It fails only if no node answers.
func (m *Mesh) surveyWith(ctx context.Context, query url.Values) (*survey, error) {
	states, members, failed := map[string]surveyed{}, map[string]Member{}, map[string]error{}
	for ask := m.Addresses; len(ask) > 0; {
		for i, answer := range m.askAll(ctx, ask, query) {
			// The first answer defines the mesh. Later ones must come from a member that this survey or the last has found.
			isFirst := len(m.members)+len(members) == 0
			isMember := m.members[answer.ID].ID != "" || members[answer.ID].ID != ""
			if answer.err == nil && !isFirst && !isMember {
				answer.err = errAnotherNode
			}
			failed[ask[i]] = answer.err
			if answer.err == nil {
				states[answer.ID] = surveyed{Member{HTTP: ask[i]}, &answer.State}
				mergeMembers(members, answer.Members)
			}
		}
		ask = nil
		for id, member := range members {
			if _, asked := failed[member.HTTP]; member.Alive && !asked && states[id].State == nil {
				ask = append(ask, member.HTTP)
			}
		}
	}
	if len(states) == 0 {
		return nil, cmp.Or(ctx.Err(), cmp.Or(slices.Collect(maps.Values(failed))...), errors.New("no node is up"))
	}
	s := &survey{}
	m.Addresses, m.members = nil, members
	for _, id := range slices.Sorted(maps.Keys(members)) {
		switch member, node := members[id], states[id]; {
		case node.State != nil:
			member.HTTP = node.HTTP
			s.nodes = append(s.nodes, surveyed{member, node.State})
			m.Addresses = append(m.Addresses, node.HTTP)
		case member.Sidecar:
			s.skippedSidecars = append(s.skippedSidecars, member)
		case !member.Alive:
			s.absent = append(s.absent, member)
		default:
			s.unreachable = append(s.unreachable, fmt.Sprintf("%s does not answer: %v", member.Name, cmp.Or(failed[member.HTTP], errAnotherNode)))
		}
	}
	return s, nil
}

func (s *survey) size() int { return len(s.nodes) + len(s.absent) + len(s.unreachable) }

func unjoined(node string) string {
	return node + " has never reached its seeds, so it knows nothing of its mesh: ask another node, or correct the seeds"
}

var errAnotherNode = errors.New("another node has its address")

type stateAnswer struct {
	State
	err error
}

func (m *Mesh) askAll(ctx context.Context, addresses []string, query url.Values) []stateAnswer {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	answers := make([]stateAnswer, len(addresses))
	var calls sync.WaitGroup
	for i, address := range addresses {
		calls.Go(func() {
			a := &answers[i]
			a.err = m.Client.Get(ctx, address, "/backup", query, &a.State)
			if a.isOutdated() {
				a.err = errOutdated
			}
		})
	}
	calls.Wait()
	return answers
}

// mergeMembers merges one node's member list into all. A full record beats a Remembered one, which has little more than
// a name. Otherwise a member is alive, or has unreplicated journals, if any node says so, lest a backup skip it.
func mergeMembers(all map[string]Member, view []Member) {
	for _, member := range view {
		known := all[member.ID]
		if member.Remembered && known.ID != "" && !known.Remembered {
			continue
		}
		if known.Alive && !member.Alive {
			member, known = known, member // the record that says alive is the one to keep
		}
		member.Local = member.Local || known.Local
		if member.Remembered == known.Remembered { // a Remembered record must not make a full one a sidecar
			member.Sidecar = member.Sidecar || known.Sidecar // not every node reports it
		}
		all[member.ID] = member
	}
}

// policies returns the rules of all nodes. Of two for the same pattern from the same source, the first node's counts.
func (s *survey) policies() policy.Rules {
	var all []policy.Rule
	seen := map[[2]string]bool{}
	for _, node := range s.nodes {
		for _, rule := range node.Policies {
			if key := [2]string{rule.Pattern, rule.Source}; !seen[key] {
				all = append(all, rule)
				seen[key] = true
			}
		}
	}
	return policy.NewRules(all)
}

// topics returns the topics and channels of all nodes, sorted. One that is paused anywhere counts as paused.
func (s *survey) topics() []Topic {
	topics, paused := map[string]Topic{}, map[string]map[string]bool{}
	for _, node := range s.nodes {
		for _, t := range node.Topics {
			sum := topics[t.Name]
			topics[t.Name] = Topic{Name: t.Name, Paused: sum.Paused || t.Paused, InMemory: sum.InMemory + t.InMemory}
			if paused[t.Name] == nil {
				paused[t.Name] = map[string]bool{}
			}
			for _, c := range t.Channels {
				paused[t.Name][c.Name] = paused[t.Name][c.Name] || c.Paused
			}
		}
	}
	all := []Topic{}
	for _, name := range slices.Sorted(maps.Keys(topics)) {
		t := topics[name]
		t.Channels = []Channel{}
		for _, channel := range slices.Sorted(maps.Keys(paused[name])) {
			t.Channels = append(t.Channels, Channel{channel, paused[name][channel]})
		}
		all = append(all, t)
	}
	return all
}

// retryBudget limits the retries for an obstacle to Mesh.Wait.
type retryBudget struct {
	mesh     *Mesh
	since    time.Time // zero without an obstacle
	reported bool
}

// reportAfter is how long an obstacle must last before the user is told of it.
const reportAfter = time.Second

// wait pauses before the next attempt. It returns false if the time is up, or ctx is done.
func (p *retryBudget) wait(ctx context.Context, obstacle string) bool {
	if p.since.IsZero() {
		p.since = time.Now()
	}
	if !p.reported && time.Since(p.since) >= reportAfter && p.mesh.Waiting != nil {
		p.reported = true
		p.mesh.Waiting(obstacle)
	}
	return time.Since(p.since) < p.mesh.Wait && sleep.For(ctx, retryPause)
}

// renew restarts the time limit for retries, after some progress.
func (p *retryBudget) renew() { *p = retryBudget{mesh: p.mesh} }

// retry calls try until it succeeds or the time is up, and returns its last error.
func (m *Mesh) retry(ctx context.Context, try func() error) error {
	for p := (retryBudget{mesh: m}); ; {
		if err := try(); err == nil || !p.wait(ctx, err.Error()) {
			return cmp.Or(ctx.Err(), err)
		}
	}
}

func (m *Mesh) report(messages, bytes int64) {
	if m.Progress != nil {
		m.Progress(messages, bytes)
	}
}
