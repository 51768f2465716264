package intents

import (
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/wiretest"
)

func TestQuestionsKeepTheirFormat(t *testing.T) {
	wiretest.JSON(t, emptyRequest{Topic: "t", Channel: "c"}, `{"Topic":"t","Channel":"c"}`)
}

func TestNewsKeepTheirFormat(t *testing.T) {
	wiretest.Codec(t, notification{changedQueue{"t", "c"}, "digest", "chunk"}, notification.encode, decodeNotification, "01't' 01'c' 06'digest' 05'chunk'")
}

func FuzzTelling(f *testing.F) {
	f.Add(notification{changedQueue{"t", "c"}, "digest", "chunk"}.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		read, err := decodeNotification(b)
		if err != nil {
			return
		}
		if again, err := decodeNotification(read.encode()); err != nil || again != read {
			t.Errorf("%+v is read back as %+v (%v)", read, again, err)
		}
	})
}
