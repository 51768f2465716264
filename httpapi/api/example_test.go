package api_test

import (
	"encoding/json"
	"fmt"
	"log"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func Example() {
	// The body of GET /stats?format=json, shortened.
	body := `{"topics":[{"topic_name":"orders","channels":[{"channel_name":"billing","depth":12,"in_flight_count":3}]}]}`

	var stats api.Stats
	if err := json.Unmarshal([]byte(body), &stats); err != nil {
		log.Fatal(err)
	}
	for _, t := range stats.Topics {
		for _, c := range t.Channels {
			fmt.Printf("%s/%s: %d waiting, %d in flight\n", t.Name, c.Name, c.Depth, c.InFlight)
		}
	}
	// Output: orders/billing: 12 waiting, 3 in flight
}
