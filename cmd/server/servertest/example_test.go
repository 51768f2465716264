package servertest_test

import (
	"fmt"
	"log"
	"os"
	"slices"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/cmd/server/servertest"
	"github.com/nsqmesh/nsqmesh/node/client"
)

func Example() {
	t := new(suite) // in a test, this is the *testing.T
	defer t.end()
	nodes := servertest.StartMesh(t, 3)

	producer, _ := client.NewProducer(nodes[0].TCP, nsq.NewConfig())
	defer producer.Stop()
	if err := producer.Publish("orders", []byte("two coffees")); err != nil {
		t.Fatalf("%v", err)
	}

	orders := make(chan string, 1)
	consumer, _ := client.NewConsumer("orders", "kitchen", nsq.NewConfig())
	defer consumer.Stop()
	consumer.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error {
		orders <- string(m.Body)
		return nil
	}))
	if err := consumer.ConnectToNSQLookupd(nodes[2].LookupHTTP); err != nil {
		t.Fatalf("%v", err)
	}
	fmt.Println(<-orders)
	// Output: two coffees
}

// suite is a servertest.T for use outside of a test.
type suite struct{ cleanups []func() }

func (s *suite) Cleanup(f func())                  { s.cleanups = append(s.cleanups, f) }
func (s *suite) Errorf(format string, args ...any) { log.Panicf(format, args...) }
func (s *suite) Failed() bool                      { return false }
func (s *suite) Fatalf(format string, args ...any) { log.Panicf(format, args...) }
func (s *suite) Helper()                           {}
func (s *suite) Logf(format string, args ...any)   { log.Printf(format, args...) }

func (s *suite) TempDir() string {
	dir, err := os.MkdirTemp("", "node")
	if err != nil {
		log.Panic(err)
	}
	s.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

func (s *suite) end() {
	for _, f := range slices.Backward(s.cleanups) {
		f()
	}
}
