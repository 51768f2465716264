package peers

import (
	"bytes"
	"strings"
	"testing"
)

func TestJSONLeavesNoByteUnread(t *testing.T) {
	format := JSON[[]string](1 << 20)
	for size := range 2000 {
		var stream bytes.Buffer
		format.Write(&stream, []string{strings.Repeat("x", size)})
		if _, err := format.Read(&stream); err != nil || stream.Len() > 0 {
			t.Errorf("a text of %d bytes leaves %d unread, with error %v", size, stream.Len(), err)
		}
	}
}
