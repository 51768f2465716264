package commands

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// flakyOutput fails to print the message b.
type flakyOutput struct{ transcript }

func (o *flakyOutput) Write(line []byte) (int, error) {
	if string(line) == "b\n" {
		return 0, io.ErrShortWrite
	}
	o.add(string(line))
	return len(line), nil
}

// answers records how messages are answered, like a fakeNsqd.
type answers struct{ transcript }

func (a *answers) OnFinish(m *nsq.Message)                           { a.add("FIN " + string(m.Body)) }
func (a *answers) OnRequeue(m *nsq.Message, _ time.Duration, _ bool) { a.add("REQ " + string(m.Body)) }
func (*answers) OnTouch(*nsq.Message)                                {}

func (a *answers) message(body string) *nsq.Message {
	return &nsq.Message{Body: []byte(body), Delegate: a}
}

func TestTailFinishesOnlyWhatItHasPrinted(t *testing.T) {
	for limit, third := range map[int]string{0: "b", 2: "c"} {
		var out flakyOutput
		var got answers
		p := printer{tool: &tailTool{limit: limit}, left: limit, std: cli.Stdio{Out: &out}, end: func(error) {}}
		for _, body := range []string{"a", "\xff", third, "d"} {
			p.print("t", got.message(body))
		}
		out.want(t, "a\n", "\xff\n")
		got.want(t, "FIN a", "FIN \xff", "REQ "+third, "REQ d")
	}
}

func TestTailAnswersItsLastMessageBeforeItEnds(t *testing.T) {
	for last, answer := range map[string]string{"b": "REQ b", "c": "FIN c"} {
		node := startNsqd(t, nil, "a", last)
		start(t, Tail(), cli.Stdio{Out: new(flakyOutput)}, "t", "--channel=c", "--consume", "-n=2", node.flag()).wantSuccess(t, last != "b")
		node.await(t, "FIN a", answer)
	}
}

func TestTailSparesTheBacklogOfAStockNsqd(t *testing.T) {
	for name, c := range map[string]struct {
		vitals  any
		topic   api.Topic
		refuses bool
	}{
		"backlog":           {nil, api.Topic{Depth: 2}, true},
		"older release":     {api.Vitals{}, api.Topic{Depth: 2}, true},
		"no backlog":        {nil, api.Topic{}, false},
		"another channel":   {nil, api.Topic{Depth: 2, Channels: make([]api.Channel, 1)}, false},
		"a node that looks": {api.Vitals{TailLooks: true}, api.Topic{Depth: 2}, false},
	} {
		m := startMesh(t, map[string][]any{"vitals": {c.vitals}, "stats": {api.Stats{Topics: []api.Topic{c.topic}}}})
		self := m.Listener.Addr().(*net.TCPAddr)
		m.answers["lookup"] = []any{map[string]any{"producers": []any{
			map[string]any{"broadcast_address": self.IP, "http_port": self.Port, "tcp_port": self.Port},
		}}}
		m.onVirtualTime(t, func(t *testing.T, mesh *cluster.Cluster) {
			if err := checkBacklogs(t.Context(), mesh, []string{"t"}); (err != nil) != c.refuses {
				t.Errorf("%s: got %v", name, err)
			}
		})
	}
}
