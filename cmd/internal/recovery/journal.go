// Package recovery holds the commands that inspect and repair journals and the raft group. Unlike the others, they open the
// data directory of a stopped node.
package recovery

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/cmd/internal/commands"
	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/datalock"
	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/registry"
	"github.com/nsqmesh/nsqmesh/node/replicas"
)

const journalManual = `nsqmesh journal shows where the messages of replicated topics are, and reads
the journals of a stopped node: the messages of its durable topics.

usage: nsqmesh journal status                   the state of all replicas
       nsqmesh journal status --data-path=DIR   topics with their messages
       nsqmesh journal verify --data-path=DIR   read all; fail on any damage
       nsqmesh journal export --data-path=DIR [TOPIC...]
                                                print the remaining messages
       nsqmesh journal hand-back --data-path=DIR [JOURNAL...]
                                                move the messages to the files
                                                that a stock nsqd reads
       nsqmesh journal recover --data-path=DIR [JOURNAL...]
                                                deliver this replica's messages
                                                when the majority is lost
       nsqmesh journal discard --data-path=DIR JOURNAL...
                                                delete journals of this node

    nsqmesh journal export --data-path=/var/lib/nsqmesh orders |
        jq -r .body | nsqmesh pub orders --nsqd-tcp-address=10.0.0.7:4150
        publish the remaining messages of a topic, if they are lines of text, to
        another node or a stock nsqd

Without --data-path, status asks the nodes of a mesh, and fails (exit status 1)
unless every journal survives the next loss: all its replicas must be complete,
in step and able to write, and spread over zones if the mesh has enough of them.

    nsqmesh journal status --wait=10m
        wait for that, before you stop the next node

With --data-path, status, verify and export change no file. They include the
node's replicas, whose messages other nodes have as well.
export prints all that it can read, and then fails if it has met damage.

hand-back moves all unfinished messages to disk queues, and then deletes the
journals, with the history that they retain for replays. It needs room for a
copy of the backlog. If it fails or is interrupted, nothing is lost: run it
again. It leaves replicas alone, because other nodes have the same messages, and
fails at its end if they hold any. Name each replicated JOURNAL on one node
only, by its id, or all of that node's by "replicas".

recover without a JOURNAL lists the journals of which the node has a replica.
With one, the node delivers that journal's messages after its next start. Use it
only if the other replicas are damaged or permanently lost, and on the node that
status names, which has the newest log. Messages that only the lost replicas had
are missing; others may be redelivered, also if a lost node returns.
A topic with a home then needs "nsqmesh policy change TOPIC home=auto".

discard deletes journals with all their messages, so export those first. JOURNAL
is an id, "replicas" for all replicated journals, "disk", "fsync" or
"all". The node gets new replicas of the journals that have a quorum without it.
`

// Journal returns nsqmesh journal.
func Journal() cli.Command {
	return cli.ToolCommand("journal", "durable topics: show replicas, check, export or hand back", journalManual,
		func(f *cli.Flags) cli.Run {
			t := &journalTool{cluster: cluster.NewFlags().Add(f), review: cli.NewReview(f)}
			f.Add(&t.dataPath, "data-path", "the data `directory` of the stopped node")
			f.Add(&t.wait, "wait", "with status, wait up to this `duration` for all replicas to be in step")
			return t.run
		})
}

type journalTool struct {
	cluster  *cluster.Flags
	review   *cli.Review
	dataPath string
	wait     time.Duration
	log      *slog.Logger // names the damaged parts
}

// journalTopic is a row of "journal status".
type journalTopic struct {
	Topic      string `json:"topic"`
	Channel    string `json:"channel,omitempty"` // set if only this channel gets the messages
	Durability string `json:"durability"`
	Journal    string `json:"journal,omitempty"` // set if it is replicated
	Messages   int64  `json:"messages"`
	Bytes      int64  `json:"bytes"`
}

func (t *journalTool) run(ctx context.Context, words []string, std cli.Stdio) error {
	if t.dataPath == "" && words[0] == "status" {
		return t.cluster.With(t.printReplicas)(ctx, words, std)
	}
	if t.dataPath == "" {
		return cli.WrongUsage("--data-path is missing")
	}
	if _, err := os.Stat(t.dataPath); err != nil {
		return err
	}
	t.log = slog.New(slog.NewTextHandler(std.Err, &slog.HandlerOptions{Level: slog.LevelWarn}))
	switch words[0] {
	case "status":
		return t.status(std)
	case "verify":
		return t.verify(ctx, std)
	case "discard":
		return t.discard(ctx, words[1:], std)
	case "hand-back":
		return t.handBack(ctx, words[1:], std)
	case "recover":
		return t.recover(ctx, words[1:], std)
	}
	return t.export(ctx, words[1:], std)
}

// journalName says which of a node's journals is meant.
type journalName struct {
	durability string
	id         string // of a replicated one
}

// inspect calls use with each journal of the node, and returns how many damaged parts were met.
func (t *journalTool) inspect(log *slog.Logger, use func(journalName, *journal.Journal) error) (damaged int64, _ error) {
	lock, err := datalock.ForCommand(t.dataPath)
	if err != nil {
		return 0, fmt.Errorf("lock %s, which a running node uses: %w", t.dataPath, err)
	}
	defer lock.Close()
	visit := func(name journalName, j *journal.Journal) error {
		defer func() { damaged += j.Stats().Damaged }()
		return use(name, j)
	}
	err = node.InspectJournals(t.dataPath, log, func(durability string, j *journal.Journal) error {
		return visit(journalName{durability: durability}, j)
	})
	if err == nil {
		err = replicas.Inspect(t.dataPath, log, func(id string, j *journal.Journal) error { return visit(journalName{"replicated", id}, j) })
	}
	return damaged, err
}

// status lists the topics in a stopped node's journals, with their messages and bytes.
func (t *journalTool) status(std cli.Stdio) error {
	all := []journalTopic{}
	table := cli.Table{Head: []string{"TOPIC", "CHANNEL", "DURABILITY", "MESSAGES", "SIZE"}}
	damaged, err := t.inspect(t.log, func(name journalName, j *journal.Journal) error {
		for _, c := range j.Contents() {
			c.Move = ""                                       // keeps the move out of the printed name
			topic, channel, _ := strings.Cut(c.String(), ":") // an archive is shown as #history
			all = append(all, journalTopic{topic, channel, name.durability, name.id, c.Messages, c.Bytes})
			table.Add(topic, channel, strings.TrimSpace(name.durability+" "+name.id), c.Messages, cli.ByteSize(c.Bytes))
		}
		return nil
	})
	if err == nil {
		err = table.Show(std, all, "no durable topics")
	}
	if err == nil && !std.JSON && damaged > 0 {
		fmt.Fprintf(std.Out, "%s of the log cannot be read: see nsqmesh journal verify --data-path=%s\n", cli.Plural(damaged, "part"), t.dataPath)
	}
	return err
}

// verify reads every message in a stopped node's journals, checks its replica and registry files, and fails if any is
// damaged.
func (t *journalTool) verify(ctx context.Context, std cli.Stdio) error {
	var messages int64
	readAll := func(_ journalName, j *journal.Journal) error {
		j.Verify()
		for _, t := range j.Topics() {
			if err := t.Read(func(journal.Stored) error { messages++; return nil }); err != nil {
				return err
			}
		}
		return nil
	}
	damaged, err := cli.Interruptibly(ctx, func() (int64, error) { return t.inspect(t.log, readAll) })
	if err != nil {
		return err
	}
	for _, fault := range slices.Concat(replicas.Verify(nil, t.dataPath), registry.Verify(t.dataPath)) {
		fmt.Fprintln(std.Err, fault)
		damaged++
	}
	err = std.Show(map[string]int64{"messages": messages, "damaged": damaged}, func(std cli.Stdio) {
		fmt.Fprintf(std.Out, "%s can be read\n", cli.Plural(messages, "message"))
	})
	if err == nil && damaged > 0 {
		return fmt.Errorf("%d parts of the journals are damaged; the lines above name them", damaged)
	}
	return err
}

// exportedMessage has the fields of nsqmesh tail --output=json, and those that only a journal knows.
type exportedMessage struct {
	Topic     string    `json:"topic"`
	Channels  []string  `json:"channels"` // which have yet to finish it; none if it waits in the topic
	ID        string    `json:"id"`
	Timestamp time.Time `json:"timestamp"`
	Attempts  uint16    `json:"attempts"`
	Journal   string    `json:"journal,omitempty"` // set if it is replicated, so that other nodes have the message as well
	Due       time.Time `json:"due,omitzero"`
	Body      *string   `json:"body,omitempty"`
	Base64    []byte    `json:"body_base64,omitempty"` // for a body that is not valid UTF-8
}

// export prints all that can be read, and fails afterwards if it has met damage.
func (t *journalTool) export(ctx context.Context, topics []string, std cli.Stdio) error {
	out, unknown := bufio.NewWriter(std.Out), slices.Clone(topics)
	damaged, err := t.inspect(t.log, func(name journalName, j *journal.Journal) error {
		for _, stored := range j.Topics() {
			unknown = slices.DeleteFunc(unknown, func(topic string) bool { return topic == stored.Name().Topic })
		}
		return exportJournal(ctx, name.id, j, topics, out)
	})
	if err == nil {
		cli.PrintLines(std.Err, "note: this node has no durable topic ", unknown)
	}
	if err = errors.Join(err, out.Flush()); err == nil && damaged > 0 {
		return fmt.Errorf("the export may lack messages, because %s of the journals cannot be read; the lines above say more", cli.Plural(damaged, "part"))
	}
	return err
}

func exportJournal(ctx context.Context, id string, j *journal.Journal, topics []string, out io.Writer) error {
	lines := json.NewEncoder(out)
	lines.SetEscapeHTML(false)
	for _, t := range j.Topics() {
		topic := t.Name().Topic
		if len(topics) > 0 && !slices.Contains(topics, topic) {
			continue
		}
		err := t.Read(func(m journal.Stored) error {
			line := exportedMessage{
				Topic: topic, Channels: append([]string{}, m.Channels...), ID: m.ID.String(), Timestamp: time.Unix(0, m.Timestamp).UTC(),
				Attempts: m.Attempts, Journal: id,
			}
			if m.Due > 0 {
				line.Due = time.Unix(0, m.Due).UTC()
			}
			if utf8.ValidString(m.Body) {
				line.Body = &m.Body
			} else {
				line.Base64 = []byte(m.Body)
			}
			return cmp.Or(lines.Encode(line), ctx.Err())
		})
		if err != nil {
			return fmt.Errorf("export topic %s: %w", topic, err)
		}
	}
	return nil
}

// printReplicas prints the replicated journals of a mesh, each as its leader reports it.
func (t *journalTool) printReplicas(ctx context.Context, c *cluster.Cluster, _ []string, std cli.Stdio) error {
	var all []api.Journal
	var failed error
	err := cluster.Await(ctx, t.wait, func() bool {
		all, failed = c.Journals(ctx)
		return failed == nil && cluster.CheckJournals(all) == nil
	})
	if err != nil || (len(all) == 0 && failed != nil) {
		return cmp.Or(err, failed)
	}
	err = journalTable(all, cli.NewPaint(std.Out, std.Environ)).Show(std, api.Journals{Journals: all},
		"no replicated topics (nsqmesh policy set TOPIC replicas=3)")
	if !std.JSON {
		printWaiting(all, std.Out)
	}
	return cmp.Or(err, failed, cluster.CheckJournals(all))
}

// printWaiting names the messages of journals without a majority, which no depth shows.
func printWaiting(all []api.Journal, out io.Writer) {
	for i := range all {
		for _, w := range all[i].Waiting {
			fmt.Fprintf(out, "waiting in the journal of %s: at least %s of topic %s\n",
				cmp.Or(all[i].Owner, "a removed node"), cli.Plural(w.Messages, "message"), w.Topic)
		}
	}
}

func journalTable(all []api.Journal, p cli.Paint) *cli.Table {
	t := &cli.Table{Head: []string{"OWNER", "LEADER", "REPLICAS", " BEHIND", "STATE"}}
	for _, j := range all {
		var nodes []string
		behind := int64(0)
		for _, m := range j.Members {
			nodes = append(nodes, m.Node)
			behind = max(behind, m.Behind)
		}
		state := p.Good("OK")
		if len(j.Warnings) > 0 {
			state = p.Bad(j.Warnings[len(j.Warnings)-1]) // a missing leader or majority is listed last
		}
		if j.Replicas == 0 { // no replica can be read
			j.Owner = "(unknown)"
		}
		t.Add(cmp.Or(j.Owner, "(gone)"), cmp.Or(j.Leader, "none"), strings.Join(nodes, " "), behind, state)
	}
	return t
}

func (t *journalTool) discard(ctx context.Context, which []string, std cli.Stdio) error {
	r := commands.Repair{Kind: admin.DiscardJournal, Name: strings.Join(which, " "), DataPath: t.dataPath, Question: "Discard?", Lost: t.discardPlan(which)}
	return r.Run(ctx, t.review, std, func() error {
		return cli.Done(std, server.DiscardJournals(t.dataPath, which), "discarded: %s", r.Name)
	})
}

// discardPlan counts the messages that discarding some journals would lose, as far as they can be read.
func (t *journalTool) discardPlan(which []string) (plan api.Plan) {
	_, err := t.inspect(slog.New(slog.DiscardHandler), func(name journalName, j *journal.Journal) error {
		if !slices.ContainsFunc(which, name.matches) {
			return nil
		}
		for _, c := range j.Contents() {
			plan.AddDrop(api.Drop{Topic: c.Topic, Messages: c.Messages})
		}
		if name.id != "" {
			plan.Ends = append(plan.Ends, "journal "+name.id+" has one replica less; its messages stay only where other nodes have them")
		}
		if j.Stats().Damaged > 0 {
			plan.Add(api.Plan{Doubts: []string{"damaged parts could not be counted"}})
		}
		return nil
	})
	if err != nil {
		plan.Doubts = append(plan.Doubts, "not all messages could be counted: "+err.Error())
	}
	return plan
}

// matches reports whether an argument of "journal discard" selects this journal. Only replicated journals have an id.
func (n journalName) matches(word string) bool {
	return word == "all" || word == cmp.Or(n.id, n.durability) || (word == "replicas" && n.id != "")
}

// recover makes a stopped node serve the named replicated journals from its own replicas, after their majority is lost.
// Without ids it only lists the journals of which the node has a replica.
func (t *journalTool) recover(ctx context.Context, ids []string, std cli.Stdio) error {
	if len(ids) > 0 {
		if err := files.CheckOwner(filepath.Join(t.dataPath, "journal")); err != nil {
			return err
		}
		r := commands.Repair{Kind: admin.RecoverJournal, Name: strings.Join(ids, " "), DataPath: t.dataPath, Question: "Recover?"}
		return r.Run(ctx, t.review, std, func() error {
			return cli.Done(std, server.RecoverJournals(t.dataPath, ids), "start this node: it delivers the messages in its replicas")
		})
	}
	all, err := server.Copies(t.dataPath)
	if err != nil || len(all) == 0 {
		return cmp.Or(err, errors.New("this node has no replica of a journal"))
	}
	err = std.Show(all, func(std cli.Stdio) { cli.PrintLines(std.Out, "", all) })
	fmt.Fprintln(std.Err, "Nothing was changed. Name the journals without a majority (nsqmesh journal status), and only if the other nodes with\n"+
		"replicas are permanently lost. Messages that only they had will be missing, and others may be redelivered.")
	return err
}
