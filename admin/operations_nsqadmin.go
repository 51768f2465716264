package admin

import (
	"net/http"

	"github.com/nsqmesh/nsqmesh/internal/openapi"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// nsqadminRoutes returns the routes of a stock nsqadmin. Do checks the rights for a change again.
func (a *Admin) nsqadminRoutes() []route {
	remove := func(req *http.Request) (any, error) { return a.stockDoOnPath(req, "delete") }
	return []route{
		{ViewsAll, a.stockTopics, openapi.Operation{
			ID: "nsqadminTopics", Route: "GET /api/topics", Tag: openapi.Nsqadmin, Stock: true,
			Summary: "The names of all topics",
			Args:    []openapi.Arg{openapi.Switch("inactive", "those without a producer instead, each with its channels")},
			Answer: struct {
				stockMessage
				Topics any `json:"topics"`
			}{},
		}},
		{ViewsAll, a.stockTopic, openapi.Operation{
			ID: "nsqadminTopic", Route: "GET /api/topics/{topic}", Tag: openapi.Nsqadmin, Stock: true,
			Summary: "One topic",
			Answer: struct {
				stockMessage
				stockTopic
			}{},
		}},
		{ViewsAll, a.stockTopic, openapi.Operation{
			ID: "nsqadminChannel", Route: "GET /api/topics/{topic}/{channel}", Tag: openapi.Nsqadmin, Stock: true,
			Summary: "One channel",
			Answer: struct {
				stockMessage
				stockChannel
			}{},
		}},
		{ViewsAll, a.stockNodes, openapi.Operation{
			ID: "nsqadminNodes", Route: "GET /api/nodes", Tag: openapi.Nsqadmin, Stock: true,
			Summary: "All nodes",
			Answer: struct {
				stockMessage
				Nodes []stockNode `json:"nodes"`
			}{},
		}},
		{ViewsAll, a.stockNode, openapi.Operation{
			ID: "nsqadminNode", Route: "GET /api/nodes/{node}", Tag: openapi.Nsqadmin, Stock: true,
			Summary: "One node, by its HTTP address",
			Answer: struct {
				stockMessage
				Node          string       `json:"node"`
				Topics        []stockTopic `json:"topics"`
				TotalMessages int64        `json:"total_messages"`
				TotalClients  int64        `json:"total_clients"`
			}{},
		}},
		{ViewsAll, a.stockCounter, openapi.Operation{
			ID: "nsqadminCounter", Route: "GET /api/counter", Tag: openapi.Nsqadmin, Stock: true,
			Summary: "The messages of each channel on each node",
			Answer: struct {
				stockMessage
				Stats map[string]object `json:"stats"`
			}{},
		}},
		{ofSomeTopic(access.Manage), a.stockCreate, openapi.Operation{
			ID: "nsqadminCreate", Route: "POST /api/topics", Tag: openapi.Nsqadmin, Stock: true,
			Summary: "Create a topic or a channel",
			Body: struct {
				Topic   string `json:"topic"`
				Channel string `json:"channel"`
			}{},
			Answer: stockMessage{},
		}},
		{ofPath(access.Pause), a.stockAct, opNsqadminActOnTopic},
		{ofPath(access.Pause), a.stockAct, opNsqadminActOnTopic.Like("nsqadminActOnChannel", "POST /api/topics/{topic}/{channel}",
			"Pause, unpause or empty a channel")},
		{ofPath(access.Manage), remove, opNsqadminDeleteTopic},
		{ofPath(access.Manage), remove, opNsqadminDeleteTopic.Like("nsqadminDeleteChannel", "DELETE /api/topics/{topic}/{channel}", "Delete a channel")},
		{ofSomeTopic(access.Manage), a.stockTombstone, openapi.Operation{
			ID: "nsqadminTombstone", Route: "DELETE /api/nodes/{node}", Tag: openapi.Nsqadmin, Stock: true,
			Summary: "Tombstone a node for a topic, and delete the topic there",
			Body: struct {
				Topic string `json:"topic"`
			}{},
			Answer: stockMessage{},
		}},
	}
}

var (
	opNsqadminActOnTopic = openapi.Operation{
		ID: "nsqadminActOnTopic", Route: "POST /api/topics/{topic}", Tag: openapi.Nsqadmin, Stock: true,
		Summary: "Pause, unpause or empty a topic",
		Details: "`action` is pause, unpause or empty. The last needs the right to manage.",
		Body: struct {
			Action string `json:"action"`
		}{},
		Answer: stockMessage{},
	}
	opNsqadminDeleteTopic = openapi.Operation{
		ID: "nsqadminDeleteTopic", Route: "DELETE /api/topics/{topic}", Tag: openapi.Nsqadmin, Stock: true,
		Summary: "Delete a topic",
		Answer:  stockMessage{},
	}
)
