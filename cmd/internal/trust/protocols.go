package trust

import (
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"fmt"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// Protocol says how a port words a refusal, and under which door it counts.
type Protocol struct {
	door access.Door

	// tls is nil at a plain port.
	tls *tls.Config

	// refusal returns the answer. first is the client's first byte, or empty if none has arrived.
	refusal func(why string, first []byte) []byte
}

// The protocols that are not HTTP.
var (
	Nsqd    = Protocol{door: access.TCP, refusal: sized("\x00\x00\x00\x01E_UNAUTHORIZED ")} // an error frame
	Lookupd = Protocol{door: access.TCP, refusal: sized("E_INVALID ")}                      // nsqd knows no other error here
	mesh    = Protocol{door: access.Mesh, refusal: gossip.Refusal}
)

// HTTP returns the protocol of an HTTP port. config is nil without TLS.
func HTTP(door access.Door, config *tls.Config) Protocol { return Protocol{door, config, httpRefusal} }

// sized returns a refusal that has its length in front, as all answers in NSQ's protocols do.
func sized(prefix string) func(string, []byte) []byte {
	return func(why string, _ []byte) []byte {
		text := prefix + why
		return append(binary.BigEndian.AppendUint32(nil, uint32(len(text))), text...)
	}
}

func httpRefusal(why string, _ []byte) []byte {
	body := forbidden(why)
	return fmt.Appendf(nil, "HTTP/1.1 403 Forbidden\r\nConnection: close\r\nContent-Type: %s\r\nContent-Length: %d\r\n\r\n%s", jsonType, len(body), body)
}

const jsonType = "application/json; charset=utf-8"

// forbidden returns the body of a 403, in the form in which the APIs name a missing right.
func forbidden(why string) []byte {
	body, _ := json.Marshal(map[string]any{"message": "FORBIDDEN", "reasons": []string{why}}) // cannot fail
	return body
}
