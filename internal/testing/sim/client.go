package sim

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

const (
	tcpPort    = ":4150"
	nsqdPort   = ":4151"
	lookupPort = ":4161"
)

var errUnreachable = errors.New("no connection")

func (w *world) dial(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	conn, err := w.client.Dial(ctx, address)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errUnreachable, err)
	}
	return conn, nil
}

func (w *world) use(routeOrCommand string) {
	w.tell(func(*model.Model) { w.used[routeOrCommand] = true })
}

// answer is what came of a call.
type answer struct {
	outcome model.Outcome
	text    string // the body, or the error
	header  http.Header
}

// failed returns the answer to a call that ended with an error of the network.
func failed(err error) answer {
	if errors.Is(err, errUnreachable) {
		return answer{outcome: model.Refused, text: err.Error()}
	}
	return answer{outcome: model.Unknown, text: err.Error()}
}

// into decodes an answer, and reports whether it is OK.
func (a answer) into(document any) bool {
	return a.outcome == model.OK && json.Unmarshal([]byte(a.text), document) == nil
}

// call makes an HTTP request. The route is a method and a path; args are names and values in turn, of which empty ones are left out.
func (w *world) call(node int, port, route, body string, args ...string) (a answer) {
	w.use(route)
	if seeded.Sometimes(ignoring(route), 1) {
		return answer{outcome: model.OK}
	}
	method, path, _ := strings.Cut(route, " ")
	query := url.Values{}
	for i := 0; i < len(args); i += 2 {
		if args[i+1] != "" {
			query.Add(args[i], args[i+1])
		}
	}
	defer func() { w.say("  %s%s %s?%s: %.2000s", nodeName(node), port, route, query.Encode(), a.text) }()
	request, err := http.NewRequest(method, "http://"+ip(node)+port+path+"?"+query.Encode(), strings.NewReader(body))
	must(err)
	response, err := w.http.Do(request)
	if err != nil {
		return failed(err)
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	if err != nil {
		return failed(err)
	}
	a = answer{model.Unknown, strings.TrimSpace(string(content)), response.Header}
	switch response.StatusCode / 100 {
	case 2:
		a.outcome = model.OK
	case 4:
		a.outcome = model.Refused
	}
	return a
}

// withoutAdminAPI keeps requests from a node's admin API, which would call the other nodes over the real network.
type withoutAdminAPI struct{ http.RoundTripper }

func (t withoutAdminAPI) RoundTrip(req *http.Request) (*http.Response, error) {
	if strings.HasPrefix(req.URL.Path, "/api/") {
		panic("use world.meshState instead of " + req.URL.Path)
	}
	return t.RoundTripper.RoundTrip(req)
}

// wire is a connection that speaks NSQ's protocol V2.
type wire struct {
	net.Conn
	w  *world
	in *bufio.Reader
}

// The kinds of frames.
const (
	responseFrame = iota
	errorFrame
	messageFrame
)

func (w *world) connect(ctx context.Context, node int) (*wire, error) {
	return w.connectAs(ctx, node, w.users.client)
}

// connectAs logs in with a token, unless that is empty. A refusal shows in the next command.
func (w *world) connectAs(ctx context.Context, node int, token string) (*wire, error) {
	conn, err := w.dial(ctx, ip(node)+tcpPort)
	if err != nil {
		return nil, err
	}
	_, _ = io.WriteString(conn, "  V2") // as in send
	c := &wire{conn, w, bufio.NewReader(conn)}
	if token != "" {
		c.ask([]byte(token), "AUTH")
	}
	return c, nil
}

// send writes a command, and its body if it has one. The next read reports a broken connection.
func (c *wire) send(body []byte, words ...any) {
	c.w.use(fmt.Sprint(words[0]))
	command := fmt.Appendln(nil, words...)
	if body != nil {
		command = appendSized(command, body)
	}
	_, _ = c.Write(command)
}

// read returns the next frame that is not a heartbeat.
func (c *wire) read() (kind uint32, data []byte, err error) {
	for {
		var head struct{ Size, Kind uint32 }
		if err := binary.Read(c.in, binary.BigEndian, &head); err != nil {
			return 0, nil, err
		}
		data = make([]byte, head.Size-4)
		if _, err := io.ReadFull(c.in, data); err != nil || !bytes.Equal(data, []byte("_heartbeat_")) {
			return head.Kind, data, err
		}
		c.send(nil, "NOP")
	}
}

// ask sends a command and reads its answer.
func (c *wire) ask(body []byte, words ...any) answer {
	c.send(body, words...)
	a, err := c.readAnswer()
	if err != nil {
		return failed(err)
	}
	return a
}

// readAnswer reads the answer to a command. An error is one of the connection.
func (c *wire) readAnswer() (answer, error) {
	c.SetReadDeadline(time.Now().Add(patience))
	defer c.SetReadDeadline(time.Time{})
	kind, data, err := c.read()
	if err != nil || kind != responseFrame {
		return answer{outcome: model.Unknown, text: string(data)}, err
	}
	return answer{outcome: model.OK, text: string(data)}, nil
}

func appendSized(b, content []byte) []byte {
	return append(binary.BigEndian.AppendUint32(b, uint32(len(content))), content...)
}

// packBatch returns the body of an MPUB.
func packBatch(bodies []string) []byte {
	b := binary.BigEndian.AppendUint32(nil, uint32(len(bodies)))
	for _, body := range bodies {
		b = appendSized(b, []byte(body))
	}
	return b
}

// numberOf returns the number that publish has given a message.
func numberOf(body string) int {
	number, _ := strconv.Atoi(strings.TrimPrefix(model.Name(body), "m"))
	return number
}

// publish makes one call that publishes new messages; only a batch or a pipeline has more than one.
func (w *world) publish(node int, topic, by string, count, size int, delay time.Duration) {
	p := publication{topic: topic, by: by, delay: delay}
	w.tell(func(*model.Model) {
		for range count {
			p.bodies = append(p.bodies, w.newBody(size))
		}
	})
	w.publishWithRetries(node, p)
}

// publishOnce makes a call, and reports whether the answer is OK.
func (w *world) publishOnce(node int, p publication) bool {
	if p.by == "tcp-pipeline" || p.by == "tcp-burst" {
		return w.pipeline(node, p)
	}
	var end func(model.Outcome, string)
	w.tell(func(m *model.Model) { end = m.Publish(node, p.topic, p.bodies, p.delay) })
	a := w.send(node, p.topic, p.by, p.bodies, p.delay)
	w.answered(node, p.topic, p.bodies, a, end)
	return a.outcome == model.OK
}

// answered tells the model the answer to a publish.
func (w *world) answered(node int, topic string, bodies []string, a answer, end func(model.Outcome, string)) {
	if strings.Contains(a.text, "max-depth") {
		a.outcome = model.Full
	}
	if seeded.Sometimes(ignoreNoSpace, 1) {
		a.outcome = model.OK
	}
	w.say("  %s took %.50s and %d more for %s: %s", nodeName(node), bodies[0], len(bodies)-1, topic, a.text)
	w.tell(func(m *model.Model) {
		tellDuplicates(m, bodies, a)
		end(a.outcome, a.text)
		for _, body := range bodies {
			m.Synced(body, w.witness.disksWith)
		}
	})
}

func (w *world) send(node int, topic, by string, bodies []string, delay time.Duration) answer {
	if seeded.Sometimes(storeElsewhere, 1) {
		node++
	}
	switch by {
	case "client":
		return w.sendByClient(node, topic, bodies[0], delay)
	case "http":
		return w.call(node, nsqdPort, "POST /pub", bodies[0], "topic", topic, "defer", fmt.Sprint(delay.Milliseconds()))
	case "http-lines":
		return w.call(node, nsqdPort, "POST /mpub", strings.Join(bodies, "\n"), "topic", topic)
	case "http-batch":
		return w.call(node, nsqdPort, "POST /mpub", string(packBatch(bodies)), "topic", topic, "binary", "true")
	}
	c, err := w.connect(context.Background(), node)
	if err != nil {
		return failed(err)
	}
	defer c.Close()
	switch {
	case by == "tcp-batch":
		return c.ask(packBatch(bodies), "MPUB", topic)
	case delay > 0:
		return c.ask([]byte(bodies[0]), "DPUB", topic, delay.Milliseconds())
	}
	return c.ask([]byte(bodies[0]), "PUB", topic)
}
