package gossip

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/node/files"
)

// membersFile keeps the last known members, so that a node that comes back finds the others even if its seeds are gone.
//
// Each line is an address, then "#" and the other fields in JSON. Earlier releases read it as a seed file with comments.
type membersFile struct {
	text     string // what the file holds
	listed   bool   // it has listed members
	readOnly bool   // the file is of a later release: not written
}

type knownMember struct {
	addr      netip.AddrPort
	ID        string `json:"id"`
	Name      string `json:"name"`
	Addressed bool   `json:"addressed"`
	LostAt    int64  `json:"lost_at,omitempty"` // Unix seconds, by this node's clock
}

// unknownAddr stands for the address of a member that this node has not met.
var unknownAddr = netip.AddrPortFrom(netip.IPv4Unspecified(), 0)

const membersHeader = "# nsqmesh members, format "

// load puts the members of the file into the table, as members that are away.
func (f *membersFile) load(n *node) {
	b, err := os.ReadFile(n.cfg.MembersFile)
	if n.cfg.MembersFile == "" || errors.Is(err, fs.ErrNotExist) {
		return
	}
	var known []knownMember
	if err == nil {
		known, err = parseMembers(string(b), time.Now())
	}
	f.readOnly, f.listed = errors.Is(err, errLaterFormat), len(known) > 0
	if err != nil {
		n.log.Warn("failed to read last known members, going on with the seeds", "file", n.cfg.MembersFile, "err", err)
	}
	for _, k := range known {
		if k.ID != n.cfg.ID {
			n.table.remember(k)
		}
	}
}

// parseMembers also reads what earlier releases wrote: "address # name id".
func parseMembers(text string, now time.Time) (known []knownMember, err error) {
	for line := range strings.Lines(text) {
		if number, ok := strings.CutPrefix(line, membersHeader); ok {
			var format int
			if _, err := fmt.Sscan(number, &format); err != nil || format > fileFormat {
				return nil, errLaterFormat
			}
			continue
		}
		address, note, _ := strings.Cut(line, "#")
		var k knownMember
		if json.Unmarshal([]byte(note), &k) != nil {
			if words := strings.Fields(note); len(words) == 2 {
				k.Name, k.ID = words[0], words[1]
			}
		}
		if k.addr, err = netip.ParseAddrPort(strings.TrimSpace(address)); err != nil || k.ID == "" {
			continue
		}
		if k.LostAt == 0 {
			k.LostAt = now.Unix()
		}
		if now.Unix()-k.LostAt < int64(forgetAfter/time.Second) {
			known = append(known, k)
		}
	}
	return known, nil
}

// save writes the file when it would change.
func (f *membersFile) save(n *node) {
	if n.cfg.MembersFile == "" || f.readOnly {
		return
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s%d\n", membersHeader, fileFormat)
	known := n.table.members()
	if f.listed = f.listed || len(known) > 0; !f.listed { // a node that has always been alone needs no file
		return
	}
	for _, o := range known {
		k := knownMember{ID: o.ID, Name: o.Name, Addressed: o.meta.addressed}
		if !o.Status.Alive() {
			k.LostAt = o.Since.Unix()
		}
		note, _ := json.Marshal(k) // strings and numbers cannot fail
		fmt.Fprintf(&b, "%s # %s\n", o.Addr, note)
	}
	text := b.String()
	if text == f.text {
		return
	}
	if err := files.Replace(n.cfg.MembersFile, []byte(text)); err != nil {
		n.warnOnce("failed to save last known members", "", n.cfg.MembersFile, err)
		return
	}
	f.text = text
}
