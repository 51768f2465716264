package commands

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/node/client"
)

const (
	smallRecordBytes = 1 << 20  // costs so little that it is left to the node to refuse
	maxRecordBytes   = 64 << 20 // for a node that does not say its limit
	limitTimeout     = 2 * time.Second
)

// recordLimit returns the node's maximum message size, or 0 if that is unknown. It may be nil. It lets pub stop reading
// an oversized record early, because decoding takes several times the record's size in memory.
type recordLimit func() int

// check returns an error once an input record is too long to become a message, so that pub stops buffering it. n is the
// input read for it so far, and up to perByte bytes of input may decode to one byte of the message.
func (l recordLimit) check(n, perByte int) error {
	if n <= smallRecordBytes {
		return nil
	}
	if n > maxRecordBytes {
		return errLongRecord
	}
	if l == nil {
		return nil
	}
	if maxMsgSize := l(); maxMsgSize > 0 && (n-inputBuffer)/perByte > maxMsgSize { // n may include a delimiter, and bytes that were read ahead
		return fmt.Errorf("%w (the node's --max-msg-size is %s)", errLongRecord, cli.ByteSize(int64(maxMsgSize)))
	}
	return nil
}

// maxMessageSize asks a node for its limit, which needs no login. It returns 0 if the node does not say.
func maxMessageSize(ctx context.Context, dial client.Dialer, node string) int {
	ctx, cancel := context.WithTimeout(ctx, limitTimeout)
	defer cancel()
	conn, err := dial(ctx, "tcp", node)
	if err != nil {
		return 0
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(limitTimeout))

	// Any failure from here on leaves the answer empty.
	identify, _ := nsq.Identify(map[string]any{"feature_negotiation": true, "report_limits": true})
	_, _ = conn.Write(nsq.MagicV2)
	_, _ = identify.WriteTo(conn)
	const frameHead, longestAnswer = 8, 4 << 10
	_, _ = io.CopyN(io.Discard, conn, frameHead)
	var answer struct {
		MaxMsgSize int `json:"max_msg_size"`
	}
	_ = json.NewDecoder(io.LimitReader(conn, longestAnswer)).Decode(&answer)
	return answer.MaxMsgSize
}
