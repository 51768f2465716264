package e2e

import (
	"bufio"
	"context"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// The part of hollow members that speaks the protocol of links.

// A member has only these two requests, so they need no other numbers.
const hashRequest, pullRequest = 1, 2

type hollowLink struct {
	crowd   *hollowCrowd
	member  *hollowMember
	peer    string // the id of the real node
	conn    net.Conn
	dialled bool // by the member
	ready   atomic.Bool
	readAt  atomic.Int64 // Unix nanoseconds
}

// dialLinks sees to it that as many members keep a link to a real node as in a real mesh.
func (c *hollowCrowd) dialLinks(to nodeMeta) {
	wanted, linked := hollowDiallers, map[*hollowMember]bool{}
	for _, l := range c.allLinks() {
		if l.peer == to.id {
			linked[l.member] = true
			if l.dialled && !l.member.gone.Load() {
				wanted--
			}
		}
	}
	if wanted <= 0 {
		return
	}
	free := slices.DeleteFunc(c.members(), func(m *hollowMember) bool { return linked[m] })
	for _, i := range rand.Perm(len(free))[:min(wanted, len(free))] {
		conn, err := net.Dial("tcp", loopbackPort(to.linkPort).String())
		if err != nil {
			return
		}
		l := c.newLink(free[i], conn, to.id, true)
		c.serve(free[i], conn, func(*hollowMember, net.Conn) { l.run() })
	}
}

func (c *hollowCrowd) acceptLink(m *hollowMember, conn net.Conn) {
	kind, hello, err := readLinkFrame(conn)
	if err != nil || kind != linkHello {
		return
	}
	switch peer, purpose := decodeHello(hello); purpose {
	case "":
		c.newLink(m, conn, peer, false).run()
	case "relay": // an owner without messages has nothing to say
		conn.Write(c.greeting(m))
		io.Copy(io.Discard, conn)
	default:
		conn.Write(linkFrame(linkRefusal, []byte{refusedPurpose}))
	}
}

// greeting returns a member's whole part of a handshake.
func (c *hollowCrowd) greeting(m *hollowMember) []byte {
	return append(linkFrame(linkHello, m.hello(m.entry.Port, c.registry.Counter())), linkFrame(linkProof, nil)...)
}

func (c *hollowCrowd) newLink(m *hollowMember, conn net.Conn, peer string, dialled bool) *hollowLink {
	l := &hollowLink{crowd: c, member: m, conn: conn, peer: peer, dialled: dialled}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.links[l] = true
	return l
}

// passOn sends news to each real node over all links that members keep to it.
func (c *hollowCrowd) passOn(kind byte, payload []byte) {
	frame := c.frame(kind, payload)
	for _, l := range c.allLinks() {
		if l.dialled && l.ready.Load() {
			l.write(frame)
		}
	}
}

// merge applies a change to the shared registry, and passes a new one on.
func (c *hollowCrowd) merge(chunk []byte) {
	before := c.registry.Hash()
	if _, err := c.registry.Merge(chunk); err != nil {
		c.t.Errorf("a node sent a bad chunk: %v", err)
	}
	if c.registry.Hash() != before && len(chunk) <= 16<<10 {
		c.passOn(linkPush, append([]byte{0}, chunk...))
	}
}

func (c *hollowCrowd) frame(kind byte, payload []byte) []byte {
	if len(payload) > 1<<10 {
		if packed := c.packer.EncodeAll(payload, nil); len(packed) < len(payload)*7/8 {
			return linkFrame(kind|linkCompressed, packed)
		}
	}
	return linkFrame(kind, payload)
}

func (l *hollowLink) write(frame []byte) {
	if !l.member.gone.Load() {
		l.conn.Write(frame)
	}
}

func (l *hollowLink) send(kind byte, parts ...[]byte) {
	l.write(l.crowd.frame(kind, slices.Concat(parts...)))
}

func (l *hollowLink) request(number uint32, kind string, body []byte) {
	const timeoutMillis = 30_000
	l.send(linkRequest, withText(withNumber(nil, uint64(number)<<32|timeoutMillis), kind), body)
}

func (l *hollowLink) compare() {
	l.request(hashRequest, "\x00hash", withNumber(nil, l.crowd.registry.Hash()))
}

// run completes the handshake, and answers frames until the link ends.
func (l *hollowLink) run() {
	c := l.crowd
	ctx, cancel := context.WithCancel(l.member.ctx)
	defer func() {
		cancel()
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.links, l)
	}()
	l.write(c.greeting(l.member))
	for r := bufio.NewReader(l.conn); !l.member.gone.Load(); {
		kind, payload, err := readLinkFrame(r)
		if err == nil && kind&linkCompressed != 0 {
			payload, err = c.unpacker.DecodeAll(payload, nil)
		}
		if err != nil {
			return
		}
		l.readAt.Store(time.Now().UnixNano())
		switch kind &^ linkCompressed {
		case linkProof:
			l.ready.Store(true)
			c.running.Go(func() { l.maintain(ctx) })
		case linkGoodbye:
			c.running.Go(func() { c.sayGoodbyeFor(l.peer) })
		case linkPing:
			l.send(linkPong, payload)
		case linkPush: // the writes of merge may block, and must not keep this link from reading
			c.running.Go(func() { c.merge(payload[1:]) })
		case linkRequest:
			c.running.Go(func() { l.answer(payload) })
		case linkResponse:
			c.running.Go(func() { l.takeAnswer(payload) })
		}
	}
}

// maintain pings a quiet link. A real member compares its registry every other beat, over one of its links.
func (l *hollowLink) maintain(ctx context.Context) {
	if l.dialled {
		l.compare()
	}
	for sleep.For(ctx, rand.N(hollowBeat)); sleep.For(ctx, hollowBeat); {
		if time.Since(time.Unix(0, l.readAt.Load())) > hollowBeat*3/2 {
			l.send(linkPing, withNumber(nil, 0))
		}
		if rand.IntN(2*2*hollowDiallers) == 0 {
			l.compare()
		}
	}
}

func (l *hollowLink) answer(request wireFields) {
	shared, number := l.crowd.registry, request.take(8)[:4]
	reply := func(kind byte, body ...byte) { l.send(linkResponse, number, []byte{kind}, body) }
	switch request.text() {
	case "\x00hash":
		if request.number() == shared.Hash() {
			reply(answerLast)
			return
		}
		reply(answerLast, append([]byte{1}, shared.Digest()...)...)
		l.compare()
	case "\x00pull":
		for _, chunk := range shared.Answer(request[4:]) {
			reply(answerMore, chunk...)
		}
		reply(answerLast)
	case "\x00heard":
		reply(answerLast, l.crowd.silenceOf(request.text())...)
	case "\x00departures", "register":
		reply(answerLast)
	case "channels":
		reply(answerLast, []byte(strings.Join(shared.Lookups.Channels(string(request)), "\n"))...)
	case "clock": // the asker's own time
		reply(answerLast, request...)
	case "tell":
		r := message.Reader{Rest: request}
		_, _, digest, chunk := r.Text(), r.Text(), r.Text(), r.Text()
		if chunk != "" {
			l.crowd.merge([]byte(chunk))
		}
		reply(answerLast, shared.Missing([]byte(digest))...)
	default:
		reply(answerUnknown)
	}
}

// silenceOf says for how many milliseconds a member has been silent, or nothing as often as a witness has no link to it.
func (c *hollowCrowd) silenceOf(id string) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range c.byName {
		if m.id != id || rand.IntN(len(c.byName)) >= 2*hollowDiallers {
			continue
		}
		if m.gone.Load() {
			return withNumber(nil, 60_000)
		}
		return withNumber(nil, 0)
	}
	return nil
}

func (l *hollowLink) takeAnswer(answer wireFields) {
	number, kind := binary.BigEndian.Uint32(answer.take(4)), answer.take(1)[0]
	switch {
	case len(answer) == 0 || kind > answerMore:
	case number == pullRequest:
		l.crowd.merge(answer)
	default:
		if want := l.crowd.registry.Missing(answer[1:]); want != nil {
			l.request(pullRequest, "\x00pull", append(binary.BigEndian.AppendUint32(nil, uint32(len(want))), want...))
		}
	}
}
