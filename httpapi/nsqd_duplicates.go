package httpapi

import (
	"net/http"
	"strconv"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// maxPositions limits the bytes of api.DuplicatePositionsHeader. Proxies refuse an answer with more than about 4 kB of headers.
const maxPositions = 3000

// publishAnswer returns the answer to a batch that was accepted. It is that of a stock nsqd unless dedupe or unique has left something out.
func publishAnswer(batch []message.Message) any {
	var count [message.OtherBody + 1]int
	for i := range batch {
		count[batch[i].Repeat()]++
	}
	if count[message.NoRepeat] == len(batch) {
		return published
	}
	header := http.Header{}
	header.Set(api.DuplicatesHeader, strconv.Itoa(len(batch)-count[message.NoRepeat]))
	if n := count[message.OtherBody]; n > 0 {
		header.Set(api.OtherBodiesHeader, strconv.Itoa(n))
	}
	if positions := duplicatePositions(batch); len(positions) <= maxPositions {
		header.Set(api.DuplicatePositionsHeader, positions)
	}
	return withHeader{published, header}
}

// duplicatePositions lists the positions of the duplicates in a batch, such as 0,3-5. There must be at least one.
func duplicatePositions(batch []message.Message) string {
	leftOut := func(i int) bool { return i >= 0 && i < len(batch) && batch[i].Repeat() != message.NoRepeat }
	var list []byte
	for i := range batch {
		switch {
		case !leftOut(i):
		case !leftOut(i - 1): // a range begins
			list = strconv.AppendInt(append(list, ','), int64(i), 10)
		case !leftOut(i + 1): // a range ends
			list = strconv.AppendInt(append(list, '-'), int64(i), 10)
		}
	}
	return string(list[1:]) // without the leading comma
}
