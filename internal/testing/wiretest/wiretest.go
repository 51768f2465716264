// Package wiretest compares what nodes send each other with stored examples. Only tests import it.
//
// Released nodes read and write those examples. If a comparison fails, change the code and keep the example.
package wiretest

import (
	"encoding/hex"
	"encoding/json"
	"reflect"
	"strings"
	"testing"
)

// Parse returns the bytes of an example: hex digits, with text between single quotes. It ignores white space outside the quotes.
func Parse(t testing.TB, stored string) (b []byte) {
	t.Helper()
	for i, part := range strings.Split(stored, "'") {
		var err error
		if i%2 == 1 {
			b = append(b, part...)
		} else if b, err = hex.AppendDecode(b, []byte(strings.Join(strings.Fields(part), ""))); err != nil {
			t.Fatalf("example %s: %v", stored, err)
		}
	}
	return b
}

// Bytes checks that written is the stored example, and returns the bytes of the example.
func Bytes[B ~string | ~[]byte](t testing.TB, written B, stored string) B {
	t.Helper()
	want := Parse(t, stored)
	if string(written) != string(want) {
		t.Errorf("wrote\n%x, want\n%x", written, want)
	}
	return B(want)
}

// Codec checks that value is written as the stored example, and that the example is read as value.
func Codec[T any](t testing.TB, value T, write func(T) []byte, read func([]byte) (T, error), stored string) {
	t.Helper()
	if got, err := read(Bytes(t, write(value), stored)); err != nil || !reflect.DeepEqual(got, value) {
		t.Errorf("read %+v (%v), want %+v", got, err, value)
	}
}

// JSON is like Codec for a value that travels as JSON. It ignores line breaks and tabs in the example.
func JSON[T any](t testing.TB, value T, stored string) {
	t.Helper()
	stored = strings.NewReplacer("\n", "", "\t", "").Replace(stored)
	if written, err := json.Marshal(value); err != nil || string(written) != stored {
		t.Errorf("wrote\n%s (%v), want\n%s", written, err, stored)
	}
	var got T
	if err := json.Unmarshal([]byte(stored), &got); err != nil || !reflect.DeepEqual(got, value) {
		t.Errorf("read %+v (%v), want %+v", got, err, value)
	}
}

// Constants fails the test if a constant of a stored format has changed. stored maps each expected value to its
// constant.
func Constants[T comparable](t testing.TB, stored map[T]T) {
	t.Helper()
	for want, got := range stored {
		if got != want {
			t.Errorf("the constant %#v has become %#v", want, got)
		}
	}
}
