package watch_test

import (
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"

	"github.com/nsqmesh/nsqmesh/node/client/watch"
)

func Example() {
	lookup := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { // in place of a node's port 4161
		fmt.Fprint(w, `{"token":"a-1","snapshot":true,"topics":[{"topic":"orders","producers":[{"broadcast_address":"10.0.0.7","tcp_port":4150}]}]}`)
	}))
	defer lookup.Close()

	w, err := watch.New(watch.Mesh{Lookups: []string{lookup.URL}}, "orders", func(r *watch.Report) {
		if t := r.Find("orders"); t != nil {
			for _, node := range t.Producers {
				fmt.Println("orders is on", node.Address())
			}
		}
	})
	if err != nil {
		log.Fatal(err)
	}
	stop := w.Start()
	defer stop()
	<-w.Tried
	// Output: orders is on 10.0.0.7:4150
}
