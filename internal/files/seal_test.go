package files

import (
	"bytes"
	"encoding/json"
	"errors"
	"testing"
)

func TestSealShowsEveryWrongBitAndEveryCut(t *testing.T) {
	plain := []byte(`{"name":"orders","number":12345}`)
	whole := Seal(plain)
	var v struct{ Number int }
	if sealed, err := Unseal(plain, &v); sealed || err != nil || v.Number != 12345 {
		t.Errorf("without a checksum got %v, %t, %v", v, sealed, err)
	}
	for bit := range 8 * len(whole) {
		flipped := bytes.Clone(whole)
		flipped[bit/8] ^= 1 << (bit % 8)
		for _, b := range [][]byte{flipped, whole[:bit/8]} {
			if _, err := Unseal(b, &v); !errors.Is(err, ErrDamaged) {
				t.Errorf("%q is read with %v", b, err)
			}
		}
	}
}

func FuzzSeal(f *testing.F) {
	f.Add(Seal([]byte(`{"a":1}`)))
	f.Fuzz(func(t *testing.T, b []byte) {
		Unseal(b, new(any))
		var got struct{ Content []byte }
		object, _ := json.Marshal(map[string][]byte{"Content": b})
		if sealed, err := Unseal(Seal(object), &got); !sealed || err != nil || !bytes.Equal(got.Content, b) {
			t.Errorf("got %q, %t, %v", got.Content, sealed, err)
		}
	})
}
