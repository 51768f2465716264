package e2e

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// The pace of a real mesh with the profile "lan", which hollow members imitate.
const (
	hollowBeat     = 400 * time.Millisecond
	hollowDiallers = 11 // members that keep a link to a node, and pass all news on to it
)

// hollowCrowd plays many sidecars in this process. Each has its own ports, and sends a real node what a real member
// would. But they share one registry and one list of members, and send nothing to each other.
type hollowCrowd struct {
	t        *testing.T
	ctx      context.Context
	running  sync.WaitGroup
	registry *registry.Registry
	packer   *zstd.Encoder
	unpacker *zstd.Decoder
	mesh     uint64
	model    map[registry.NoteKind]registry.Note // of the real sidecar; members copy them, and its description
	made     int

	mu     sync.Mutex
	up     []*hollowMember // the oldest first
	byName map[string]*hollowMember
	nodes  map[string]*realPeer // by their names in memberlist
	links  map[*hollowLink]bool
}

type hollowMember struct {
	nodeMeta
	nodeID   int
	entry    listMessage // hollowCrowd.mu guards its incarnation
	document *registry.Registry
	packets  *net.UDPConn
	ctx      context.Context // its end closes all sockets
	end      context.CancelFunc
	gone     atomic.Bool // it has stopped or hangs, and answers nothing
}

func loopbackPort(port uint16) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), port)
}

// newHollowCrowd returns a crowd of one in the mesh of a fleet that has a sidecar.
func newHollowCrowd(f *fleet) *hollowCrowd {
	ctx, cancel := context.WithCancel(f.t.Context())
	c := &hollowCrowd{t: f.t, ctx: ctx, registry: newHollowRegistry(),
		byName: map[string]*hollowMember{}, nodes: map[string]*realPeer{}, links: map[*hollowLink]bool{}}
	c.packer, _ = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(256<<10))
	c.unpacker, _ = zstd.NewReader(nil)
	f.t.Cleanup(func() {
		cancel()
		c.running.Wait()
	})
	testkit.Wait(f.t, "the id of the mesh", func() bool {
		for _, entry := range c.exchangeMembers(f.nodes[0].addr.Gossip) {
			if c.mesh = decodeNodeMeta(entry.Meta).mesh; c.mesh == 0 {
				break
			}
		}
		return c.mesh != 0
	})
	first := c.add(0) // it fetches the registry, so that there is a model to copy
	testkit.Wait(f.t, "the document of the real sidecar", func() bool {
		c.model = c.notesOf(f.nodes[lasting].name)
		return c.model[registry.RelayNote].Text != ""
	})
	c.publish(c.describe(first))
	return c
}

func newHollowRegistry() *registry.Registry {
	return registry.New(registry.Options{ID: fmt.Sprintf("%016x%016x", rand.Uint64(), rand.Uint64()), Generation: 1 << 16}, nil)
}

// notesOf returns the notes of a node that are the same on all sidecars, once its document has arrived.
func (c *hollowCrowd) notesOf(name string) map[registry.NoteKind]registry.Note {
	notes := map[registry.NoteKind]registry.Note{}
	for _, kind := range []registry.NoteKind{registry.RelayNote, registry.JournalNote, registry.GuardNote, registry.UsersNote} {
		for _, note := range c.registry.Notes(kind) {
			if note.Node.Name == name {
				notes[kind] = note
			}
		}
	}
	return notes
}

func (c *hollowCrowd) members() []*hollowMember {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.up)
}

func (c *hollowCrowd) ports() (all []int) {
	for _, m := range c.members() {
		all = append(all, int(m.linkPort))
	}
	return all
}

// grow adds members as if they had joined long ago: the real nodes get the list of members, and fetch the documents.
func (c *hollowCrowd) grow(count int) {
	var chunks [][]byte
	for size := len(c.members()); size < count; size++ {
		chunks = append(chunks, c.describe(c.add(size))...)
	}
	var addresses []string
	c.mu.Lock()
	for _, n := range c.nodes {
		n.news, addresses = nil, append(addresses, loopbackPort(n.entry.Port).String())
	}
	c.mu.Unlock()
	for _, address := range addresses {
		testkit.Wait(c.t, "an exchange of members", func() bool { return len(c.exchangeMembers(address)) > count })
	}
	for _, chunk := range chunks {
		c.registry.Merge(chunk)
	}
}

// add starts a member, and announces it by memberlist.
func (c *hollowCrowd) add(nodeID int) *hollowMember {
	c.made++
	m := &hollowMember{document: newHollowRegistry(), nodeID: nodeID}
	m.nodeMeta = nodeMeta{
		id: m.document.ID(), name: fmt.Sprint("hollow-", c.made), instance: rand.Uint64(), mesh: c.mesh, linkPort: uint16(freePort(c.t)),
	}
	m.entry = listMessage{
		Name: fmt.Sprintf("%s~%016x", m.name, m.instance), Addr: []byte{127, 0, 0, 1}, Meta: m.encode(), Incarnation: 1,
		Vsn: []byte{1, 5, 2, 0, 0, 0},
	}
	m.ctx, m.end = context.WithCancel(c.ctx)
	if !testkit.Poll(patience, time.Millisecond, func() bool { // only the port for TCP is reserved
		m.entry.Port = uint16(freePort(c.t))
		m.packets, _ = net.ListenUDP("udp", net.UDPAddrFromAddrPort(loopbackPort(m.entry.Port)))
		return m.packets != nil
	}) {
		c.t.Fatal("no port for UDP is free")
	}
	context.AfterFunc(m.ctx, func() { m.packets.Close() })
	c.running.Go(func() { c.servePackets(m) })
	c.listen(m, m.entry.Port, c.serveList)
	c.listen(m, m.linkPort, c.acceptLink)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.up, c.byName[m.entry.Name] = append(c.up, m), m
	c.spreadAlive(m.entry)
	return m
}

func (c *hollowCrowd) listen(m *hollowMember, port uint16, serve func(*hollowMember, net.Conn)) {
	listener, err := net.Listen("tcp", loopbackPort(port).String())
	if err != nil {
		c.t.Fatal(err)
	}
	context.AfterFunc(m.ctx, func() { listener.Close() })
	c.running.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			c.serve(m, conn, serve)
		}
	})
}

// serve runs one connection of a member. A member that hangs leaves it open.
func (c *hollowCrowd) serve(m *hollowMember, conn net.Conn, serve func(*hollowMember, net.Conn)) {
	keepOpen := context.AfterFunc(m.ctx, func() { conn.Close() })
	c.running.Go(func() {
		if !m.gone.Load() {
			serve(m, conn)
		}
		if !m.gone.Load() && keepOpen() {
			conn.Close()
		}
	})
}

// describe writes a member's document. All its ports lead to its own listener, so that nobody dials a stranger.
func (c *hollowCrowd) describe(m *hollowMember) (chunks [][]byte) {
	m.document.JoinMesh(c.registry.Counter(), false)
	var node registry.Node
	for kind, note := range c.model {
		node = note.Node
		m.document.SetNote(kind, []byte(note.Text))
	}
	port := int(m.linkPort)
	node.Name, node.NodeID, node.NodeIDOrigin = m.name, m.nodeID, registry.GivenNodeID
	node.TCPPort, node.HTTPPort, node.LookupTCPPort, node.LookupHTTPPort = port, port, port, port
	m.document.SetNode(node)
	var topic registry.Topic
	for _, name := range fleetChannels {
		topic.Channels = append(topic.Channels, registry.Channel{Name: name, Shared: true})
	}
	topics := map[string]registry.Topic{"events": topic}
	for i := range fleetTopics - 1 {
		topics[fmt.Sprint("topic", i)] = topic
	}
	m.document.SetTopics(topics)
	m.document.SetNote(registry.RelayNote, allConsumed(topics))
	return c.unpublished(m)
}

// allConsumed returns the relay's note of a node that has consumers on all channels, and keeps up with its messages.
func allConsumed(topics map[string]registry.Topic) []byte {
	const format, consumed = 1, 1
	var hashes []uint32
	for name, topic := range topics {
		for _, channel := range topic.Channels {
			hashes = append(hashes, crc32.ChecksumIEEE([]byte(name+":"+channel.Name)))
		}
	}
	slices.Sort(hashes)
	note := []byte{format}
	for _, hash := range hashes {
		note = append(binary.BigEndian.AppendUint32(note, hash), consumed)
	}
	return note
}

func (c *hollowCrowd) unpublished(m *hollowMember) (chunks [][]byte) {
	return m.document.Answer(c.registry.Missing(m.document.Digest()))
}

func (c *hollowCrowd) publish(chunks [][]byte) {
	for _, chunk := range chunks {
		c.merge(chunk)
	}
}

// takeOldest removes members from those that answer.
func (c *hollowCrowd) takeOldest(count int) (taken []*hollowMember) {
	c.mu.Lock()
	defer c.mu.Unlock()
	taken, c.up = c.up[:count], c.up[count:]
	for _, m := range taken {
		m.gone.Store(true)
	}
	return taken
}

// replace stops the oldest members cleanly, and starts new ones.
func (c *hollowCrowd) replace(count int) {
	for _, m := range c.takeOldest(count) {
		for _, l := range c.allLinks() {
			if l.member == m {
				l.conn.Write(linkFrame(linkGoodbye, nil))
			}
		}
		c.passOn(linkLeft, m.process())
		c.spreadAbout(m, listDead, m)
		m.document.SetLeft(true)
		c.publish(c.unpublished(m))
		m.end()
		c.publish(c.describe(c.add(m.nodeID)))
	}
}

// silence makes the oldest members hang. The others report it when a real mesh would.
func (c *hollowCrowd) silence(count int) {
	silent := c.takeOldest(count)
	witness := c.members()[0]
	c.running.Go(func() {
		sleep.For(c.ctx, 2*time.Second)
		for _, m := range silent {
			c.passOn(linkSuspect, m.process())
			c.spreadAbout(m, listSuspect, witness)
		}
		sleep.For(c.ctx, 2*time.Second)
		for _, m := range silent {
			c.spreadAbout(m, listDead, witness)
		}
	})
}

func (c *hollowCrowd) allLinks() []*hollowLink {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.links))
}
