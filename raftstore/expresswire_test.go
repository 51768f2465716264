package raftstore

import (
	"bufio"
	"bytes"
	"reflect"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
)

const storedRequest, storedAnswer = "\x02m0\x07\xac\x02\x06\xab\x02\x02" + "\x06\x00\x03abc" + "\x07\x01\x00", "\x07\xac\x02\x00\x01"

func reading(stored string) *bufio.Reader { return bufio.NewReader(strings.NewReader(stored)) }

func TestExpressStreamsKeepTheirFormat(t *testing.T) {
	q := &raft.AppendEntriesRequest{
		RPCHeader: headerOf([]byte("m0")), Term: 7, PrevLogEntry: 300, PrevLogTerm: 6, LeaderCommitIndex: 299,
		Entries: []*raft.Log{{Index: 301, Term: 6, Data: []byte("abc")}, {Index: 302, Term: 7, Type: raft.LogNoop}},
	}
	a := &raft.AppendEntriesResponse{Term: 7, LastLog: 300, NoRetryBackoff: true}
	var sent bytes.Buffer
	if w := bufio.NewWriter(&sent); writeRequest(w, q) != nil || writeAnswer(w, a) != nil || sent.String() != storedRequest+storedAnswer {
		t.Errorf("wrote %q", &sent)
	}
	if got, err := readRequest(reading(storedRequest)); err != nil || !reflect.DeepEqual(got, q) {
		t.Errorf("read %+v, %v", got, err)
	}
	if got := new(raft.AppendEntriesResponse); readAnswer(reading(storedAnswer), got) != nil || !reflect.DeepEqual(got, a) {
		t.Errorf("read %+v", got)
	}
	for n := range len(storedRequest) {
		if _, err := readRequest(reading(storedRequest[:n])); err == nil {
			t.Errorf("%d bytes pass for a request", n)
		}
	}
}

func FuzzExpressRequest(f *testing.F) {
	f.Add(storedRequest)
	f.Add("\xff\xff\xff\xff\xff\xff\x01")
	f.Fuzz(func(t *testing.T, input string) {
		q, err := readRequest(reading(input))
		if err != nil {
			return
		}
		var sent bytes.Buffer
		if err := writeRequest(bufio.NewWriter(&sent), q); err != nil {
			t.Fatal(err)
		}
		if again, err := readRequest(reading(sent.String())); err != nil || !reflect.DeepEqual(again, q) {
			t.Errorf("%+v came back as %+v, %v", q, again, err)
		}
	})
}
