package peers

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"time"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// Call declares a question that nodes put to each other. Its name, transport and formats never change, because releases mix.
type Call[Q, A any] struct {
	Name string

	// OnStream gives each question a connection of its own. That is for large or slow ones: a link
	// carries about 1 MB in a call, and a node serves 64 of those at once.
	OnStream bool

	Question Format[Q]
	Answer   Format[A]

	// CallOptions apply to AskAll. Ask ignores them.
	CallOptions
}

// Handler answers a question. After an error the asker counts this node as missing.
type Handler[Q, A any] func(ctx context.Context, q Q) (A, error)

type askerKey struct{}

// Asker returns the id of the member whose call on a link a Handler is answering.
func Asker(ctx context.Context) string {
	id, _ := ctx.Value(askerKey{}).(string)
	return id
}

// Handle makes this node answer the call, to others and to itself. Call it before Peers.Serve and before any question,
// because the handlers have no lock.
func (c Call[Q, A]) Handle(p *Peers, answer Handler[Q, A]) {
	p.handlers[c.Name] = answer
	p.handle(c.Name, c.OnStream, func(ctx context.Context, in io.Reader, out io.Writer) error {
		q, err := c.Question.Read(in)
		if err != nil {
			return err
		}
		a, err := answer(ctx, q)
		if err != nil {
			return err
		}
		return c.Answer.Write(out, a)
	})
}

// AskAll puts a question to members at the same time, and says which of them gave no answer, and why.
func (c Call[Q, A]) AskAll(ctx context.Context, p *Peers, members Members, q Q) ([]Answer[A], Missing) {
	return Gather(ctx, p, members, c.CallOptions, func(ctx context.Context, m Member) (A, error) { return c.Ask(ctx, p, m.ID, q) })
}

// Ask puts a question to one member, which may be this node. It sets no timeout: call it within Gather, which applies
// the CallOptions.
func (c Call[Q, A]) Ask(ctx context.Context, p *Peers, id string, q Q) (a A, err error) {
	if id == p.registry.ID() {
		return p.handlers[c.Name].(Handler[Q, A])(ctx, q)
	}
	e := exchange{
		name:          c.Name,
		writeQuestion: func(w io.Writer) error { return c.Question.Write(w, q) },
		readAnswer: func(r io.Reader) (err error) {
			a, err = c.Answer.Read(r)
			return err
		},
	}
	if c.OnStream {
		err = p.askOnStream(ctx, id, e)
	} else {
		err = p.askOnLink(ctx, id, e)
	}
	return a, err
}

// exchange is one question and its answer without their types. The transports take this, so that they are compiled
// once and not for each Call in each package.
type exchange struct {
	name          string
	writeQuestion func(io.Writer) error
	readAnswer    func(io.Reader) error
}

// handle registers serve for the calls with a name, which arrive either on streams or on links.
func (p *Peers) handle(name string, onStream bool, serve func(context.Context, io.Reader, io.Writer) error) {
	switch {
	case onStream:
		p.HandleStreams(name, func(ctx context.Context, conn net.Conn) {
			_ = serve(ctx, conn, conn) // the asker sees the stream end
		})
	case p.mesh != nil:
		p.mesh.Handle(name, func(ctx context.Context, from string, body []byte) ([]byte, error) {
			var out bytes.Buffer
			err := serve(context.WithValue(ctx, askerKey{}, from), bytes.NewReader(body), &out)
			return out.Bytes(), err
		})
	}
}

// askOnLink sends a question over the gossip link to a member, and retries while the member is busy.
func (p *Peers) askOnLink(ctx context.Context, id string, e exchange) error {
	var question bytes.Buffer
	if err := e.writeQuestion(&question); err != nil {
		return err
	}
	var answer []byte
	err := retryWhileBusy(ctx, func() (err error) {
		answer, err = p.mesh.Call(ctx, id, e.name, question.Bytes())
		return err
	})
	if err != nil {
		return err
	}
	return e.readAnswer(bytes.NewReader(answer))
}

// askOnStream sends a question over a new connection. It gives up when the member counts as dead.
func (p *Peers) askOnStream(ctx context.Context, id string, e exchange) error {
	ctx, cancel := p.whileAlive(ctx, id)
	defer cancel()
	conn, err := p.Dial(ctx, id, e.name)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if err := e.writeQuestion(conn); err != nil {
		return err
	}
	return e.readAnswer(conn)
}

const (
	// livenessInterval is how often a call on a stream checks that its member is still alive.
	livenessInterval = 100 * time.Millisecond

	// busyPause is the first pause before a busy member is asked again. It doubles up to maxBusyPause.
	busyPause = 2 * time.Millisecond

	maxBusyPause = 50 * time.Millisecond
)

// whileAlive returns a context that ends when a member counts as dead, so that one that hangs does not use up a long timeout.
func (p *Peers) whileAlive(ctx context.Context, id string) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		for sleep.For(ctx, livenessInterval) {
			if !p.mesh.Alive(id) {
				cancel()
			}
		}
	}()
	return ctx, cancel
}

// retryWhileBusy repeats a call with growing pauses while it fails with gossip.ErrBusy, until ctx is done. That is
// safe, because such a call was not served.
func retryWhileBusy(ctx context.Context, call func() error) error {
	for pause := busyPause; ; pause = min(2*pause, maxBusyPause) {
		err := call()
		if !errors.Is(err, gossip.ErrBusy) || !sleep.For(ctx, pause) {
			return err
		}
	}
}
