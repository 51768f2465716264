package admin

import (
	"github.com/nsqmesh/nsqmesh/httpapi/openapi"
)

// The routes of a stock nsqadmin.
var (
	opNsqadminTopics = openapi.Operation{
		ID: "nsqadminTopics", Route: "GET /api/topics", Tag: openapi.Nsqadmin, Stock: true,
		Summary: "The names of all topics",
		Args:    []openapi.Arg{openapi.Switch("inactive", "those without a producer instead, each with its channels")},
		Answer: struct {
			stockMessage
			Topics any `json:"topics"`
		}{},
	}
	opNsqadminTopic = openapi.Operation{
		ID: "nsqadminTopic", Route: "GET /api/topics/{topic}", Tag: openapi.Nsqadmin, Stock: true,
		Summary: "One topic",
		Answer: struct {
			stockMessage
			stockTopic
		}{},
	}
	opNsqadminChannel = openapi.Operation{
		ID: "nsqadminChannel", Route: "GET /api/topics/{topic}/{channel}", Tag: openapi.Nsqadmin, Stock: true,
		Summary: "One channel",
		Answer: struct {
			stockMessage
			stockChannel
		}{},
	}
	opNsqadminNodes = openapi.Operation{
		ID: "nsqadminNodes", Route: "GET /api/nodes", Tag: openapi.Nsqadmin, Stock: true,
		Summary: "All nodes",
		Answer: struct {
			stockMessage
			Nodes []stockNode `json:"nodes"`
		}{},
	}
	opNsqadminNode = openapi.Operation{
		ID: "nsqadminNode", Route: "GET /api/nodes/{node}", Tag: openapi.Nsqadmin, Stock: true,
		Summary: "One node, by its HTTP address",
		Answer: struct {
			stockMessage
			Node          string       `json:"node"`
			Topics        []stockTopic `json:"topics"`
			TotalMessages int64        `json:"total_messages"`
			TotalClients  int64        `json:"total_clients"`
		}{},
	}
	opNsqadminCounter = openapi.Operation{
		ID: "nsqadminCounter", Route: "GET /api/counter", Tag: openapi.Nsqadmin, Stock: true,
		Summary: "The messages of each channel on each node",
		Answer: struct {
			stockMessage
			Stats map[string]object `json:"stats"`
		}{},
	}
	opNsqadminCreate = openapi.Operation{
		ID: "nsqadminCreate", Route: "POST /api/topics", Tag: openapi.Nsqadmin, Stock: true,
		Summary: "Create a topic or a channel",
		Body: struct {
			Topic   string `json:"topic"`
			Channel string `json:"channel"`
		}{},
		Answer: stockMessage{},
	}
	opNsqadminActOnTopic = openapi.Operation{
		ID: "nsqadminActOnTopic", Route: "POST /api/topics/{topic}", Tag: openapi.Nsqadmin, Stock: true,
		Summary: "Pause, unpause or empty a topic",
		Details: "`action` is pause, unpause or empty. The last needs the right to manage.",
		Body: struct {
			Action string `json:"action"`
		}{},
		Answer: stockMessage{},
	}
	opNsqadminActOnChannel = opNsqadminActOnTopic.Like("nsqadminActOnChannel", "POST /api/topics/{topic}/{channel}",
		"Pause, unpause or empty a channel")
	opNsqadminDeleteTopic = openapi.Operation{
		ID: "nsqadminDeleteTopic", Route: "DELETE /api/topics/{topic}", Tag: openapi.Nsqadmin, Stock: true,
		Summary: "Delete a topic",
		Answer:  stockMessage{},
	}
	opNsqadminDeleteChannel = opNsqadminDeleteTopic.Like("nsqadminDeleteChannel", "DELETE /api/topics/{topic}/{channel}", "Delete a channel")
	opNsqadminTombstone     = openapi.Operation{
		ID: "nsqadminTombstone", Route: "DELETE /api/nodes/{node}", Tag: openapi.Nsqadmin, Stock: true,
		Summary: "Tombstone a node for a topic, and delete the topic there",
		Body: struct {
			Topic string `json:"topic"`
		}{},
		Answer: stockMessage{},
	}
)
