package policies

import (
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/wiretest"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

func TestQuestionsKeepTheirFormat(t *testing.T) {
	wiretest.JSON(t, journal.Cut{Name: "t", Created: 1, Limit: 2, Before: 3}, `{"name":"t","created":1,"limit":2,"before":3}`)
	wiretest.JSON(t, lossQuestion{Pattern: "t*", Policy: policy.Policy{"max-depth": "1"}}, `{"pattern":"t*","policy":{"max-depth":"1"}}`)
	wiretest.JSON(t, lossQuestion{Several: map[string]policy.Policy{"t": nil}}, `{"pattern":"","policy":null,"several":{"t":null}}`)
	wiretest.JSON(t, lossQuestion{Coverage: true}, `{"pattern":"","policy":null,"coverage":true}`)
	wiretest.JSON(t, topicLoss{Copies: []peers.Copy{{Journal: "j"}}, Counted: []string{"j"}},
		`{"topic":"","setting":"","messages":0,"effect":"","copies":[{"Journal":"j","Owner":"","Led":false}],"counted":["j"]}`)
	wiretest.JSON(t, trialQuestion{lossQuestion{Pattern: "t", Policy: policy.Policy{"key": "/k"}}, 1}, `{"pattern":"t","policy":{"key":"/k"},"messages":1}`)
	wiretest.JSON(t, []topicLoss{{Topic: "t", Setting: "s", Messages: 1, Effect: "e"}}, `[{"topic":"t","setting":"s","messages":1,"effect":"e"}]`)
}
