package message

import (
	"slices"
	"strings"
	"testing"
)

func TestMalformedIDIsReplacedByAHash(t *testing.T) {
	record := AppendRecord(nil, &Message{Body: "x"})
	copy(record[10:], "NOT-HEXADECIMAL!")
	if m, err := ParseRecord(record); err != nil || m.Body != "x" || m.ID == 0 {
		t.Errorf("a foreign id made the message %v", m)
	}
}

func TestAppendRecordsMatchesAppendRecord(t *testing.T) {
	batch := []Message{{ID: 1<<32 - 1, Timestamp: 8, Attempts: 1, Body: "x"}, {ID: 1 << 32}, {ID: 1<<32 + 1, Body: strings.Repeat("y", 300)}}
	var want []byte
	for i := range batch {
		want = AppendText(want, string(AppendRecord(nil, &batch[i])))
	}
	if got := AppendRecords(nil, batch); !slices.Equal(got, want) {
		t.Errorf("records are %q, want %q", got, want)
	}
	if r := (Reader{Rest: want}); !slices.Equal(r.Records(nil), batch) || r.Bad {
		t.Error("records are not read as they were written")
	}
	if r := (Reader{Rest: want[:len(want)-1]}); len(r.Records(nil)) != 2 || !r.Bad {
		t.Error("a record that is cut short is not noticed")
	}
}
