// Package follow keeps go-nsq clients up to date with a mesh. A Consumer connects to a node as soon as it has the topic and
// disconnects from nodes that are gone; a Producer publishes to any node that accepts a message. Neither polls: both follow
// GET /watch of a node, and switch to another node when that one stops.
//
//	consumer, err := follow.NewConsumer("orders", "billing", nsq.NewConfig())
//	consumer.AddHandler(handler)
//	err = consumer.Follow(follow.Mesh{Lookups: []string{"10.0.0.1:4161", "10.0.0.2:4161"}})
//
// It is a thin layer: a Consumer is an *nsq.Consumer, whose other methods and settings stay as they are, and a Producer is a
// client.Producer that uses all nodes in turn. Constructors do no I/O; Follow starts, Stop ends. Package node/client does the same
// without go-nsq's connections.
//
// The exported API of this package is stable: programs that use it keep working with later releases.
//
// # How changes are received
//
// The client long-polls one lookup address at a time, starting with a random one. The node responds when something has changed,
// with a token from which the next request resumes. When an address fails or times out, the client moves to the next one.
//
// The connection to a node that is no longer listed is kept for three more seconds, so that incomplete answers from a node that
// has just started do no harm. A broken connection is retried every second while its node is listed.
//
// # Producer guarantees
//
// At least once. A publish that fails goes to the next node, the client's own zone first and then its region, if Mesh says
// where the client is. A node that failed is tried again after one second, and after up to thirty if it keeps failing. The
// following are retried:
//
//   - nodes that cannot be reached, that reject the client, or whose connection breaks before the answer,
//   - nodes that do not answer in time (Producer.Timeout),
//   - the answers E_PUB_FAILED, E_MPUB_FAILED and E_DPUB_FAILED: that node cannot store the message.
//
// A node that did not answer may still have stored the message, so a retry can create a duplicate, or duplicate a whole
// MultiPublish. Every other answer, such as E_BAD_TOPIC, E_BAD_MESSAGE or E_UNAUTHORIZED, would be the same everywhere and
// is returned at once. When all nodes have failed the error wraps the last one's.
package follow
