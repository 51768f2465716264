package e2e

import (
	"math"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// The part of hollow members that speaks memberlist's protocol.

// realPeer is a real node as the crowd knows it. hollowCrowd.mu guards it.
type realPeer struct {
	entry             listMessage
	left, saidGoodbye bool     // by memberlist, and on a link
	news              []rumour // the freshest first
}

type rumour struct {
	message []byte
	repeats int
}

// spread queues a message for all real nodes, which get it as often as memberlist repeats it. c.mu is held.
func (c *hollowCrowd) spread(message []byte) {
	repeats := 4 * int(math.Ceil(math.Log10(float64(len(c.up)+len(c.nodes)+1))))
	for _, n := range c.nodes {
		n.news = slices.Insert(n.news, 0, rumour{message, repeats})
	}
}

func (c *hollowCrowd) spreadAlive(entry listMessage) {
	entry.Node, entry.Name = entry.Name, ""
	c.spread(encodeList(listAlive, entry))
}

func (c *hollowCrowd) spreadAbout(m *hollowMember, kind byte, from *hollowMember) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.spread(encodeList(kind, listMessage{Node: m.entry.Name, Incarnation: m.entry.Incarnation, From: from.entry.Name}))
}

// fill adds news to the messages of a packet, while there is room.
func (n *realPeer) fill(messages ...[]byte) [][]byte {
	for size, unsent := 100, len(n.news); unsent > 0 && size+len(n.news[0].message) < 1400; unsent-- {
		next := n.news[0]
		messages, size, n.news = append(messages, next.message), size+2+len(next.message), n.news[1:]
		if next.repeats--; next.repeats > 0 {
			n.news = append(n.news, next)
		}
	}
	return messages
}

// hear takes what a real node says about a member. A hollow one that is up refutes a suspicion.
func (c *hollowCrowd) hear(entry listMessage, alive bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m, n := c.byName[entry.Name], c.nodes[entry.Name]
	switch {
	case m != nil:
		if !alive && !m.gone.Load() && entry.Incarnation >= m.entry.Incarnation {
			m.entry.Incarnation = entry.Incarnation + 1
			c.spreadAlive(m.entry)
		}
	case !alive:
		if n != nil && !n.left && entry.From == entry.Name {
			n.left, entry.Node, entry.Name = true, entry.Name, ""
			c.spread(encodeList(listDead, entry))
		}
	case n == nil:
		n = &realPeer{entry: entry}
		c.spreadAlive(entry)
		c.nodes[entry.Name] = n
		c.running.Go(func() { c.attend(n, decodeNodeMeta(entry.Meta)) })
	case entry.Incarnation > n.entry.Incarnation:
		n.entry = entry
		c.spreadAlive(entry)
	}
}

// attend sends a real node what all members together would. In each beat that is one probe and up to four packets of
// news, and at times an exchange of all members.
func (c *hollowCrowd) attend(n *realPeer, meta nodeMeta) {
	for beat := uint32(1); sleep.For(c.ctx, hollowBeat); beat++ {
		c.mu.Lock()
		entry, left, up := n.entry, n.left, c.up
		packets := [][][]byte{n.fill(encodeList(listPing, listMessage{SeqNo: beat, Node: entry.Name})), n.fill(), n.fill(), n.fill(), n.fill()}
		c.mu.Unlock()
		if left {
			return
		}
		if len(up) == 0 {
			continue
		}
		for _, messages := range packets {
			if len(messages) > 0 {
				up[rand.IntN(len(up))].packets.WriteToUDPAddrPort(labelled(compound(messages)), loopbackPort(entry.Port))
			}
		}
		c.dialLinks(meta)
		every := 15 * time.Second * time.Duration(max(1, math.Ceil(math.Log2(float64(len(up))))-4)) // as memberlist scales it
		if rand.N(every) < hollowBeat {
			c.exchangeMembers(loopbackPort(entry.Port).String())
		}
	}
}

// sayGoodbyeFor tells the other real nodes that one has stopped.
func (c *hollowCrowd) sayGoodbyeFor(id string) {
	var process []byte
	c.mu.Lock()
	for _, n := range c.nodes {
		if meta := decodeNodeMeta(n.entry.Meta); meta.id == id && !n.saidGoodbye {
			n.saidGoodbye, process = true, meta.process()
		}
	}
	c.mu.Unlock()
	if process != nil {
		c.passOn(linkLeft, process)
	}
}

func (c *hollowCrowd) servePackets(m *hollowMember) {
	packet := make([]byte, 2048)
	for {
		size, from, err := m.packets.ReadFromUDPAddrPort(packet)
		if err != nil || m.gone.Load() {
			return
		}
		for _, raw := range packetMessages(slices.Clone(packet[:size])) {
			var message listMessage
			if codec.NewDecoderBytes(raw[1:], &msgpack).Decode(&message) != nil {
				continue
			}
			if answer := c.answerPacket(raw[0], message); answer != nil {
				m.packets.WriteToUDPAddrPort(labelled(answer), from)
			}
		}
	}
}

func (c *hollowCrowd) answerPacket(kind byte, message listMessage) []byte {
	switch kind {
	case listPing, listIndirectPing:
		c.mu.Lock()
		defer c.mu.Unlock()
		if target := c.byName[message.Node]; target == nil || target.gone.Load() {
			return encodeList(listNack, listMessage{SeqNo: message.SeqNo})
		}
		return encodeList(listAck, listMessage{SeqNo: message.SeqNo})
	case listAlive, listSuspect, listDead:
		message.Name, message.Node = message.Node, ""
		c.hear(message, kind == listAlive)
	}
	return nil
}

// memberList returns all live members, as an exchange has them.
func (c *hollowCrowd) memberList() []byte {
	c.mu.Lock()
	all := make([]listMessage, 1, 1+len(c.up)+len(c.nodes))
	for _, m := range c.up {
		all = append(all, m.entry)
	}
	for _, n := range c.nodes {
		if !n.left {
			all = append(all, n.entry)
		}
	}
	c.mu.Unlock()
	all[0].Nodes = len(all) - 1
	return encodeList(listExchange, all...)
}

// receiveList reads from a connection of memberlist, and takes the members in it.
func (c *hollowCrowd) receiveList(conn net.Conn) (kind byte, head listMessage, entries []listMessage) {
	kind, head, entries, err := readList(conn)
	if err != nil {
		return listNack, head, nil
	}
	for _, entry := range entries {
		c.hear(entry, entry.State == 0)
	}
	return kind, head, entries
}

func (c *hollowCrowd) serveList(_ *hollowMember, conn net.Conn) {
	switch kind, head, _ := c.receiveList(conn); kind {
	case listPing:
		conn.Write(encodeList(listAck, listMessage{SeqNo: head.SeqNo}))
	case listExchange:
		conn.Write(c.memberList())
	}
}

// exchangeMembers tells a real node of all members, and returns those that it knows.
func (c *hollowCrowd) exchangeMembers(address string) []listMessage {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return nil
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(5 * time.Second))
	conn.Write(labelled(c.memberList()))
	_, _, entries := c.receiveList(conn)
	return entries
}
