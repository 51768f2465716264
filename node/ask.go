package node

import (
	"context"
	"encoding/json"
	"io"
	"net"
)

// askJSON sends a question to another node on a stream of its own, and reads an answer of up to limit bytes.
func (n *Node) askJSON(ctx context.Context, owner, purpose string, question, answer any, limit int64) error {
	conn, err := n.o.Streams.DialStream(ctx, owner, purpose)
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	defer func() { _ = conn.Close() }()
	if err := json.NewEncoder(conn).Encode(question); err != nil {
		return err
	}
	return json.NewDecoder(io.LimitReader(conn, limit)).Decode(answer)
}

// answerJSON answers the questions of askJSON, of up to limit bytes, until ctx is done.
func answerJSON[Q, A any](ctx context.Context, n *Node, purpose string, limit int64, answer func(context.Context, Q) A) error {
	if n.o.Streams == nil {
		return nil
	}
	serveStreams(ctx, n.o.Streams.StreamListener(purpose), func(conn net.Conn) {
		var q Q
		if err := json.NewDecoder(io.LimitReader(conn, limit)).Decode(&q); err == nil {
			_ = json.NewEncoder(conn).Encode(answer(ctx, q)) // fails only if the other node is gone
		}
	})
	return nil
}
