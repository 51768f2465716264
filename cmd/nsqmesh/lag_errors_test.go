package main

import (
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestLagCountsMessagesThatWaitForARetry(t *testing.T) {
	channel := admin.ChannelRow{Topic: "t", Name: "c"}
	channel.Deferred = 2
	list := &admin.Listing{Errors: map[string][]api.Failure{"t/c": {{}}}}
	list.Channels = append(list.Channels, channel)
	if rows := withErrors(lagRows(list), list); len(rows) != 1 || rows[0].Deferred != 2 || len(rows[0].Errors) != 1 {
		t.Errorf("got %+v, want one row with 2 deferred messages and an error", rows)
	}
}
