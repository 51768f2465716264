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

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/standing"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// State is a node's answer to GET /backup.
type State struct {
	ID string `json:"id"`

	// Generation rises with each start of the node. Values of Moves can be compared only within one.
	Generation uint64 `json:"generation"`

	// Moves rises after messages were copied to another queue, and before they leave the old one.
	Moves uint64 `json:"moves"`

	// Draining is set while the node refuses all publishes, as it does in a drain.
	Draining bool `json:"draining"`

	MaxMsgSize int64 `json:"max_msg_size"`

	// Members includes this node.
	Members []Member `json:"members"`

	Policies []policy.Rule `json:"policies"`

	// Topics lists the topics of the whole mesh, but their InMemory counts only this node's messages.
	Topics []Topic `json:"topics"`

	// Copies names the replicated journals of which this node has a replica.
	Copies []string `json:"copies"`

	// Leads names the replicated journals that this node certainly leads.
	Leads []string `json:"leads"`

	// Streams lists the streams in the journals of Leads, and in the node's unreplicated journals.
	Streams []Stream `json:"streams"`

	// Uncounted lists the node's stores whose messages may be in neither Streams nor Topics.
	Uncounted api.UncountedStores `json:"uncounted,omitempty"`

	// Mesh is the id of the mesh, if it has one.
	Mesh string `json:"mesh,omitempty"`

	// Unjoined is set if the node has seeds, but has never met another node.
	Unjoined bool `json:"unjoined,omitempty"`

	// Holds is set if the node keeps a snapshot of Streams, under the name that the request gave.
	Holds bool `json:"holds,omitempty"`

	// Loads is always set. The commands of release 1.2 refuse a node without it.
	Loads bool `json:"loads,omitempty"`

	// HasDefaults is set if the node makes topics durable without a policy, as it does since release 1.3.
	HasDefaults bool `json:"has_defaults,omitempty"`

	// Target is present only if the request asks for no snapshot, as in a restore.
	Target *Target `json:"target,omitempty"`
}

// Target holds what the plan of a restore needs to know of a node.
type Target struct {
	// Room is the free space of the node's disk less its reserve, in bytes.
	Room int64 `json:"room"`

	// MaxTopics and MaxTopicChannels are the node's options of those names. Zero means no limit.
	MaxTopics        int `json:"max_topics"`
	MaxTopicChannels int `json:"max_topic_channels"`

	// Topics names the topics that exist on this node.
	Topics []string `json:"topics"`

	// Published names those of them that have got messages since the node started.
	Published []string `json:"published"`
}

// Member is a node as another one knows it.
type Member struct {
	ID   string `json:"id"`
	Name string `json:"name"`

	// HTTP is the address of the node's nsqd HTTP API.
	HTTP string `json:"http"`

	Alive bool `json:"alive"`

	// Local is set if the node has journals of which no other node has a replica.
	Local bool `json:"local"`

	// Remembered is set if the node knows only its id and name, as after a restart. It may have any messages.
	Remembered bool `json:"remembered,omitempty"`

	// Sidecar is set for a sidecar without replicas. It is not waited for, and a restore gives it no messages.
	Sidecar bool `json:"sidecar,omitempty"`
}

// Stream is a numbered sequence of a topic's messages in a journal.
type Stream struct {
	// Journal names the journal, and is unique in the mesh.
	Journal string `json:"journal"`

	// Name is unique in the journal.
	Name string `json:"name"`

	Topic string `json:"topic"`

	// Last is the number of the newest message. Numbers begin at 1, so 0 means that there never was one.
	Last uint64 `json:"last"`

	// Hold names the snapshot to read from. If it is empty, the current state is read.
	Hold string `json:"hold,omitempty"`

	// Moving is set while a move hides the stream, so that another journal may have the same messages.
	Moving bool `json:"moving,omitempty"`
}

// Page is a node's answer to GET /backup/messages: a part of a stream.
type Page struct {
	// Next is the number of the message with which the next page begins.
	Next uint64

	// Lost counts the messages that were skipped because they are damaged.
	Lost uint64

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
	Client Client

	// Addresses holds the nsqd HTTP addresses of some nodes, which name the others. Each survey
	// replaces them by those that have answered.
	Addresses []string

	// Wait limits how long an obstacle, such as a node that is down, is waited out.
	Wait time.Duration

	// Progress is called with the messages done so far and their bytes, and Waiting when an obstacle appears. Both may be nil.
	Progress func(messages, bytes int64)
	Waiting  func(obstacle string)

	// members holds the members that the last survey found, by id. Later surveys use it to notice a
	// foreign node at a known address.
	members map[string]Member
}

const (
	surveyTimeout = 10 * time.Second
	retryPause    = 250 * time.Millisecond
)

// survey holds what all nodes that could be reached say about themselves.
type survey struct {
	// nodes holds the nodes that have answered, sorted by id.
	nodes []surveyed

	// absent holds the members that all those nodes count as down.
	absent []Member

	// unreachable has a sentence for each live member that has not answered.
	unreachable []string

	// skippedSidecars holds the sidecars that have not answered. They are in neither absent nor
	// unreachable.
	skippedSidecars []Member
}

// surveyed is a node that has answered: how the mesh sees it, and its own report.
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
		case !standing.Lost.Effects(member.Sidecar).Has(standing.DelaysBackups): // without an answer, assume the worst
			s.skippedSidecars = append(s.skippedSidecars, member)
		case !member.Alive:
			s.absent = append(s.absent, member)
		default:
			s.unreachable = append(s.unreachable, fmt.Sprintf("%s does not answer: %v", member.Name, cmp.Or(failed[member.HTTP], errAnotherNode)))
		}
	}
	return s, nil
}

// size returns the number of members, without the sidecars that have not answered.
func (s *survey) size() int { return len(s.nodes) + len(s.absent) + len(s.unreachable) }

func unjoined(node string) string {
	return node + " has never reached its seeds, so it knows nothing of its mesh: ask another node, or correct the seeds"
}

var errAnotherNode = errors.New("another node has its address")

// stateAnswer holds a node's State, or the error of the request for it.
type stateAnswer struct {
	State
	err error
}

// askAll sends GET /backup to all addresses at once, and returns the answers in their order. A node
// whose release is too old gets errOutdated.
func (m *Mesh) askAll(ctx context.Context, addresses []string, query url.Values) []stateAnswer {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	answers := make([]stateAnswer, len(addresses))
	var calls sync.WaitGroup
	for i, address := range addresses {
		calls.Go(func() {
			a := &answers[i]
			a.err = m.Client.Get(ctx, address, "/backup", query, &a.State)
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
	mesh *Mesh

	// since is when the present obstacle appeared. It is zero without one.
	since time.Time

	// reported is set once Mesh.Waiting has been told of the obstacle.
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
