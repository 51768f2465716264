package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/names"
)

// OrderSettings asks the node at a TCP address which publishes to a topic must keep their order. It returns those of the
// settings key, replace and require-fields that are in force, and needs the right to publish. dialer may be nil. With a
// stock nsqd or an nsqmesh 1.2, the error is [errors.ErrUnsupported].
func OrderSettings(ctx context.Context, dialer Dialer, address, topic string, config *nsq.Config) (map[string]string, error) {
	if !names.ValidTopic(topic) {
		return nil, fmt.Errorf("%.100q is no name of a topic", topic)
	}
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	c, err := dial(ctx, dialer, address, "", config, handshakeTimeout)
	if err != nil {
		return nil, err
	}
	hangUp := func() { _ = c.socket.Close() }
	defer hangUp()
	defer context.AfterFunc(ctx, hangUp)()
	if !c.server.Fields {
		return nil, fmt.Errorf("%w: node %s tells no settings over TCP", errors.ErrUnsupported, address)
	}
	answer, err := c.roundTrip(nil, &nsq.Command{Name: []byte("FIELDS"), Params: [][]byte{[]byte(topic)}})
	if err != nil {
		return nil, err
	}
	var settings map[string]string
	err = json.Unmarshal(answer, &settings)
	return settings, err
}
