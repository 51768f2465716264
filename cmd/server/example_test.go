package server_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/cmd/server"
)

// A program with a queue of its own: one node without a mesh, which listens only for clients on this machine.
func Example() {
	dir, err := os.MkdirTemp("", "node")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	opts := server.Defaults()
	opts.DataPath, opts.TCPAddress = dir, "127.0.0.1:0"
	opts.HTTPAddress, opts.LookupTCPAddress, opts.LookupHTTPAddress, opts.AdminHTTPAddress, opts.GossipAddress = "", "", "", "", ""
	node := server.New(opts)
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() { ended <- node.Run(ctx) }()
	select {
	case <-node.Ready():
	case err := <-ended:
		log.Fatal(err)
	}

	producer, _ := nsq.NewProducer(node.Addresses().TCP, nsq.NewConfig())
	fmt.Println("published:", producer.Publish("orders", []byte("two coffees")))
	producer.Stop()

	stop()
	fmt.Println("stopped:", <-ended)
	// Output:
	// published: <nil>
	// stopped: <nil>
}
