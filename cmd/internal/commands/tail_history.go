package commands

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"strconv"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

const (
	historyPollInterval = 200 * time.Millisecond // between polls for new messages
	historyTimeout      = 15 * time.Second       // allows a node to query the others, one of which may have just died
	historyPageSize     = 10000                  // messages per page: the maximum, because each page queries all nodes
)

// historyReader reads the history of one topic, which any node collects from all nodes.
type historyReader struct {
	topic    string
	query    url.Values
	lines    []message // read and not printed yet
	lastPoll time.Time
	ended    bool   // no more can come
	missing  string // nodes whose messages the last page lacked
	seen     seenMessages
}

// printHistory prints the retained messages of the topics from --from on, and then new ones, without using a channel.
func (t *tailTool) printHistory(ctx context.Context, c *cluster.Cluster, _ []string, std cli.Stdio) error {
	c.Lookupds = c.ExtendedLookupds(ctx)
	t.from.Understood("from", std)
	t.until.Understood("until", std)
	pageSize := min(cmp.Or(t.limit, historyPageSize), historyPageSize)
	all := cli.Map(t.source.topics, func(topic string) *historyReader {
		query := admin.Params("topic", topic, "from", t.from.String(), "until", t.until.String(), "max", strconv.Itoa(pageSize))
		return &historyReader{topic: topic, query: query}
	})
	con := cli.NewConsole(std)
	for printed := 0; t.limit == 0 || printed < t.limit; {
		next, moreMayCome, err := oldestUnprinted(ctx, c, con, all)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			return err
		case next != nil:
			if _, err := std.Out.Write(t.line(&next.lines[0], std.JSON)); err != nil {
				return fmt.Errorf("print message: %w", err)
			}
			next.lines = next.lines[1:]
			printed++
		case !moreMayCome:
			for _, reader := range all {
				if reader.missing != "" {
					return fmt.Errorf("messages of topic %s are missing: %s did not answer", reader.topic, reader.missing)
				}
			}
			return nil
		default:
			sleep.For(ctx, historyPollInterval)
		}
	}
	return nil
}

// oldestUnprinted merges topics by time: it refills the readers that are empty, and returns the one whose next message
// is the oldest, or nil. waiting reports whether more messages may come.
func oldestUnprinted(ctx context.Context, c *cluster.Cluster, con *cli.Console, all []*historyReader) (next *historyReader, waiting bool, err error) {
	for _, reader := range all {
		for len(reader.lines) == 0 && !reader.ended && time.Since(reader.lastPoll) > historyPollInterval {
			if err := reader.read(ctx, c, con); err != nil {
				return nil, false, err
			}
		}
		waiting = waiting || !reader.ended
		if len(reader.lines) > 0 && (next == nil || reader.lines[0].Timestamp.Before(next.lines[0].Timestamp)) {
			next = reader
		}
	}
	return next, waiting, nil
}

// read gets the next page from the first node that answers.
func (reader *historyReader) read(ctx context.Context, c *cluster.Cluster, con *cli.Console) error {
	nodes, err := c.Lookup(ctx, reader.topic)
	if err == nil {
		err = cli.NotFound("no node has the topic %s", reader.topic) // this stands if the loop finds no node to ask
	}
	var page cluster.Page
	for _, n := range nodes {
		if n.HTTP() == "" {
			continue
		}
		err = c.API.Get(ctx, n.HTTP(), "/messages", reader.query, &page)
		if _, refused := cluster.Refused(err); refused {
			return err
		}
		if err == nil {
			break
		}
	}
	if err != nil {
		if !reader.query.Has("next") || ctx.Err() != nil { // only later pages are retried
			return err
		}
		con.Say("%v (trying again)", err)
		reader.lastPoll = time.Now().Add(pollEvery) // a time in the future delays the next poll
		return nil
	}
	for lines := json.NewDecoder(bytes.NewReader(page.Body)); lines.More(); {
		var m message
		if err := lines.Decode(&m); err != nil {
			return fmt.Errorf("read messages of topic %s: %w", reader.topic, err)
		}
		isNew := reader.seen.add(&m)
		if isNew {
			reader.lines = append(reader.lines, m)
		}
	}
	if page.Missing != "" && page.Missing != reader.missing {
		con.Say("messages of topic %s are missing: %s did not answer", reader.topic, page.Missing)
	}
	if len(page.Body) == 0 {
		reader.lastPoll = time.Now()
	}
	reader.query.Set("next", page.Next)
	reader.missing, reader.ended = page.Missing, page.Next == ""
	return nil
}
