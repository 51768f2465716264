package gossip

import (
	"net/netip"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/wiretest"
)

func TestConstantsKeepTheirFormat(t *testing.T) {
	wiretest.Constants(t, map[frameType]frameType{
		1: frameHello, 2: frameProof, 3: frameRefusal, 4: framePing, 5: framePong, 6: framePush, 7: frameRequest, 8: frameResponse,
		9: frameCancel, 10: frameGoodbye, 11: frameSuspect, 12: frameLeft, 13: frameForget, 0x80: frameCompressed,
	})
	wiretest.Constants(t, map[refusal]refusal{
		1: refusedCluster, 2: refusedVersion, 3: refusedKey, 4: refusedBusy, 5: refusedStandby, 6: refusedPurpose, 7: refusedMesh, 8: refusedAddress,
	})
	wiretest.Constants(t, map[answer]answer{0: answerLast, 1: answerMore, 2: answerError, 3: answerBusy, 4: answerUnknown})
	wiretest.Constants(t, map[string]string{"\x00hash": kindHash, "\x00pull": kindPull, "\x00heard": kindHeard})
	wiretest.Constants(t, map[string]string{"\x00vouch": purposeVouch, "\x00last-word": purposeLastWord, "\x00departures": kindDepartures})
}

func TestMetasAndHellosKeepTheirFormat(t *testing.T) {
	const (
		storedMeta  = "0000000000000003 02'id' 01'n' 00000000000000000000ffff0a000001 0002"
		storedHello = `'NSQM' 01 01'c' 02'id' 01'n' 0000000000000003 0000000000000004 0a'10.0.0.1:1' 0a'10.0.0.1:2' 04'raft'
			01 05000000000000000000000000000000`
	)
	h := hello{
		meta:    meta{id: "id", name: "n", instance: 3, link: netip.MustParseAddrPort("10.0.0.1:2")},
		cluster: "c", uptime: 4, gossip: netip.MustParseAddrPort("10.0.0.1:1"), purpose: "raft", keyed: true, nonce: [nonceSize]byte{5},
	}

	h.protocol, h.mesh, h.to, h.encrypts = 1, meshID{number: 6, final: true}, "to", true
	wiretest.Codec(t, h.meta, meta.encode, decodeMeta, "01 06"+storedMeta+"0000000000000006")
	wiretest.Codec(t, h, hello.encode, decodeHello, storedHello+"0000000000000006 01 02'to' 01")
	h.leaving, h.mesh.final, h.protocol = true, false, 5
	wiretest.Codec(t, h.meta, meta.encode, decodeMeta, "05 03"+storedMeta+"0000000000000006")

	wiretest.Bytes(t, h.peerName(), "'n~0000000000000003'")
	wiretest.Bytes(t, envelope("id"), "f5 02'id'")
	wiretest.Bytes(t, proof([]byte("key"), "dialler", []byte("a"), []byte("b")), "e8fecfa7d56d76303f12adb84f45cf2181fd41915b64f7d9505b0aaccb87aae5")
}

func TestCallsKeepTheirFormat(t *testing.T) {
	q := request{id: 9, timeout: time.Second, kind: "echo", body: []byte("body")}
	wiretest.Codec(t, q, encodeRequest, decodeRequest, "00000009 000003e8 04'echo' 'body'")
	l := New(Config{ID: "id", Name: "n", State: newCounterState()}).newLink(&membership{}, nil, meta{id: "peer"}, true)
	wiretest.Bytes(t, l.responseFrame(9, answerMore, []byte("body")), "0000000a 08 00000009 01 'body'")
	wiretest.Bytes(t, encodeProcess("id", 3), "02'id' 0000000000000003")
	gone := departure{id: "id", generation: 3, age: 4 * time.Second, stopped: true}
	wiretest.Codec(t, []departure{gone}, encodeDepartures, decodeDepartures, "02'id' 0000000000000003 00000004 01")
	wiretest.Bytes(t, forgetFrame(gone), "0000000c 0d 02'id' 0000000000000003")
}
