package commands

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	nodemessage "github.com/nsqmesh/nsqmesh/node/message"
)

// idsPerSearch keeps the URL of a search below the 8 kB that proxies commonly allow.
const idsPerSearch = 250

// eachWithID calls use with the dead letters of each id in turn, and fails at the first id that has none.
func (s *finder) eachWithID(ctx context.Context, c *cluster.Cluster, std cli.Stdio, ids []string, use func(*api.FoundMessage) error) error {
	for some := range slices.Chunk(ids, idsPerSearch) {
		found, err := s.findTogether(ctx, c, std, some)
		if err != nil {
			return err
		}
		for _, id := range some {
			if err := s.useLetters(ctx, c, std, id, found[asMessageID(id)], use); err != nil {
				return err
			}
		}
	}
	return nil
}

// useLetters calls use with the letters that were found for an id. The id gets a search of its own if there are none,
// because it may be that of a job, or if --error or -n must choose among them.
func (s *finder) useLetters(ctx context.Context, c *cluster.Cluster, std cli.Stdio, id string, found []*api.FoundMessage, use func(*api.FoundMessage) error) error {
	hasOtherError := slices.ContainsFunc(found, func(m *api.FoundMessage) bool { return !s.matchesError(m) })
	if len(found) == 0 || hasOtherError || (s.limit > 0 && len(found) > s.limit) {
		s.id = id
		n, err := s.each(ctx, c, std, use)
		if err != nil {
			return err
		}
		if n == 0 {
			return errors.Join(cli.NotFound("there is no dead letter %s", id), s.unsearched())
		}
		s.id, s.next = "", "" // the next search starts from the beginning
		return nil
	}
	for _, m := range found {
		if err := use(m); err != nil {
			return err
		}
	}
	return nil
}

// findTogether returns the letters of several ids of messages by id, for which the nodes read all letters only once.
// It returns none if that would save nothing.
func (s *finder) findTogether(ctx context.Context, c *cluster.Cluster, std cli.Stdio, ids []string) (map[string][]*api.FoundMessage, error) {
	ids = slices.DeleteFunc(unique(cli.Map(ids, asMessageID)), func(id string) bool { return id == "" })
	if len(ids) < 2 || s.next != "" {
		return nil, nil
	}
	limit, errorText := s.limit, s.errorText // they apply to each id by itself
	s.anyOf, s.limit, s.errorText = ids, 0, ""
	defer func() { s.anyOf, s.limit, s.errorText, s.next = nil, limit, errorText, "" }()

	found := map[string][]*api.FoundMessage{}
	_, err := s.each(ctx, c, std, func(m *api.FoundMessage) error {
		for _, id := range ids {
			if m.ID == id || (m.Letter != nil && m.Letter.OriginalID == id) {
				found[id] = append(found[id], m)
			}
		}
		return nil
	})
	return found, err
}

// asMessageID returns the id of a message as nodes spell it, or "" if text is none.
func asMessageID(text string) string {
	if id, ok := nodemessage.ParseID([]byte(strings.ToLower(strings.TrimSpace(text)))); ok && id != 0 {
		return id.String()
	}
	return ""
}
