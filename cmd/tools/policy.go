package tools

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/cli"
	"github.com/nsqmesh/nsqmesh/cmd/cluster"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

const policyManual = `nsqmesh policy shows and changes the limits of topics, by name or pattern. A
change applies to the whole mesh and survives restarts.

usage: nsqmesh policy                 all policies
       nsqmesh policy list [TOPIC]    those that apply to a topic
       nsqmesh policy set PATTERN SETTING=VALUE...
       nsqmesh policy delete PATTERN

    nsqmesh policy list orders.eu
        most general first; for each setting, the most specific policy wins

    nsqmesh policy set 'orders.*' max-attempts=5 dead-letter-topic=orders_dead
        replace the policy for orders.* with these settings

    nsqmesh policy delete 'orders.*'

settings:
    replicas=3                 messages survive the loss of a machine
    durability=fsync           messages survive a power cut (disk: a crash)
    retain=24h                 keep finished messages for nsqmesh replay
    retain-bytes=50GB          size limit for retained messages on each node
    new-channel-from=start     where new channels begin in retained messages
    max-attempts=5             limit for deliveries of a message on a channel
    dead-letter-topic=failed   where it goes after that; otherwise it is dropped
    message-ttl=24h            drop older messages instead of delivering them
    max-depth=100000           limit for waiting messages in a channel
    when-full=refuse           refuse the publish, or drop-oldest
    max-defer=10m              longest delay of a publish or a requeue
    idle-delete=168h           a node deletes a topic unused for this long
    auto-create=false          publishing and subscribing create no topic
    relay=false                messages stay on the node that received them
`

// Policy returns the command that shows and changes policies.
func Policy() cli.Command {
	return cli.ToolCommand("policy", "show and change the limits of topics", policyManual, func(f *cli.Flags) cli.Run {
		return cluster.NewFlags().Add(f).With(runPolicy)
	})
}

func runPolicy(ctx context.Context, c *cluster.Cluster, words []string, std cli.Stdio) error {
	switch {
	case len(words) == 0:
		return listPolicies(ctx, c, nil, std)
	case words[0] == "set":
		return setPolicy(ctx, c, words[1], words[2:], std)
	case words[0] == "delete":
		err := c.Post(ctx, "/policy/delete", url.Values{"pattern": words[1:]}, nil, nil)
		if cluster.IsNotFound(err) {
			return fmt.Errorf("there is no policy for %s", words[1])
		}
		return cli.Done(std, err, "deleted the policy for %s", words[1])
	}
	return listPolicies(ctx, c, words[1:], std)
}

func setPolicy(ctx context.Context, c *cluster.Cluster, pattern string, pairs []string, std cli.Stdio) error {
	settings := map[string]string{}
	for _, pair := range pairs {
		name, value, ok := strings.Cut(pair, "=")
		if !ok {
			return cli.WrongUsage("%s is not of the form SETTING=VALUE", pair)
		}
		settings[name] = value
	}
	body, err := json.Marshal(settings)
	if err != nil {
		return fmt.Errorf("encode settings: %w", err)
	}
	err = c.Post(ctx, "/policy/set", url.Values{"pattern": {pattern}}, body, nil)
	if name, all := strings.CutSuffix(pattern, ".*"); all { // users may expect "orders.*" to match "orders"
		return cli.Done(std, err, "set the policy for %s, which does not match %s", pattern, name)
	}
	return cli.Done(std, err, "set the policy for %s", pattern)
}

func listPolicies(ctx context.Context, c *cluster.Cluster, topic []string, std cli.Stdio) error {
	query := url.Values{}
	if len(topic) > 0 {
		query["topic"] = topic
	}
	var answer api.Policies
	if err := c.Get(ctx, "/policy", query, &answer); err != nil {
		return err
	}
	table := &cli.Table{Head: []string{"PATTERN", "SOURCE", "SETTINGS"}}
	for _, r := range answer.Rules {
		var settings []string
		for _, name := range slices.Sorted(maps.Keys(r.Policy)) {
			settings = append(settings, name+"="+r.Policy[name])
		}
		table.Add(r.Pattern, r.Source, strings.Join(settings, " "))
	}
	return table.Show(std, answer, "no policies")
}
