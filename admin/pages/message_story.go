package pages

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/admin/letters"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/errtext"
)

// story says what has become of a message. Retries mostly repeat one error, so the errors stand apart from the attempts.
type story struct {
	// Causes has each error once, the latest first.
	Causes []*cause

	// Attempts has a line for each recent attempt, and one for unknown outcomes.
	Attempts []string
}

// cause is an error with which some attempts of a message have failed in one channel.
type cause struct {
	errorCell

	// IsOfOtherJob is set if no node has the message's own trace, so that Traces has examples of the same error.
	IsOfOtherJob bool

	// varies is set if some of the attempts had other ids or numbers in the error.
	varies bool

	// attempts holds the numbers of those attempts, the latest first.
	attempts []int

	// id is that of the message in the channel. A dead letter has had another there.
	id string
}

// Heading says which attempts had the error.
func (c *cause) Heading() string {
	numbers := slices.Compact(slices.Sorted(slices.Values(c.attempts)))
	first, last := numbers[0], numbers[len(numbers)-1]
	which := "Attempts " + joinNames(mapSlice(numbers, strconv.Itoa))
	if len(numbers) == 1 {
		which = "Attempt " + strconv.Itoa(first)
	} else if last-first+1 == len(numbers) {
		which = "Attempts " + strconv.Itoa(first) + " to " + strconv.Itoa(last)
	}
	which += " in " + queueName(c.Origin.Topic, c.Origin.Channel)
	if c.varies {
		return which + " failed with errors like:"
	}
	return which + " failed with:"
}

// storyOf tells the story of a message on a page. If m is nil, it is about the id that was sought and not found.
func storyOf(v *visit, page *api.Found, m *api.FoundMessage, isNarrowed bool) (s story) {
	if m == nil {
		rest := *page
		rest.Attempts = s.takeErrors(v, page.Attempts, v.param("id"))
		s.Attempts = admin.DescribeHistory(&rest, nil, isNarrowed, v.shortTime)
		return s
	}
	rest, id := *m, m.ID
	if l := m.Letter; l != nil {
		id = l.OriginalID
		if l.Error != "" {
			c := s.causeFor(v, api.QueueName{Topic: l.Topic, Channel: l.Channel}, l.Error, id)
			c.attempts = append(c.attempts, l.Attempts)
		}
	}
	rest.Attempts = s.takeErrors(v, m.Attempts, id)
	for _, c := range s.Causes {
		if c.Origin.Topic == m.Topic {
			c.id = m.ID
		}
	}
	s.Attempts = admin.DescribeHistory(page, &rest, isNarrowed, v.shortTime)
	return s
}

// takeErrors moves the workers' errors to the causes, and returns the attempts without them. An attempt keeps the
// lines of its error that differ from its cause, because what looks like an id may be a status or a line number. It also keeps
// a node's explanation, such as that of a timeout.
func (s *story) takeErrors(v *visit, all []api.Attempt, id string) []api.Attempt {
	all = slices.Clone(all)
	for i, a := range slices.Backward(all) {
		origin := api.QueueName{Topic: a.Topic, Channel: a.Channel}
		isWorkers := a.Outcome == api.AttemptRequeued || a.Outcome == api.AttemptRejected
		if a.Error == "" || (!isWorkers && s.find(origin, a.Error) == nil) {
			continue
		}
		c := s.causeFor(v, origin, a.Error, id)
		c.attempts = append(c.attempts, a.Number)
		c.varies = c.varies || a.Error != c.Error
		all[i].Error = linesNotIn(c.Error, a.Error)
	}
	return all
}

// linesNotIn returns, as one line, those of a short error that another lacks.
func linesNotIn(other, shortError string) string {
	known := strings.Split(errorLines(other), "\n")
	own := slices.DeleteFunc(strings.Split(errorLines(shortError), "\n"), func(line string) bool { return slices.Contains(known, line) })
	return strings.Join(mapSlice(own, strings.TrimSpace), " … ")
}

// find returns the cause whose error differs from a text only in ids, or nil.
func (s *story) find(origin api.QueueName, text string) *cause {
	for _, c := range s.Causes {
		if c.Origin == origin && isSameError(c.Error, text) {
			return c
		}
	}
	return nil
}

// isSameError reads a cut error to its last whole word, unlike a row of errors, so that it hides no late difference.
func isSameError(a, b string) bool {
	wordsOf := func(text string) (words []string) {
		errtext.EachWordWithoutIDs(errorLines(text), func(word string) { words = append(words, word) })
		return words
	}
	x, y := wordsOf(a), wordsOf(b)
	if errtext.IsCutError(a) && errtext.IsCutError(b) { // longer ids make a node cut the same error sooner
		n := max(min(len(x), len(y))-1, 0)
		x, y = x[:n], y[:n]
	}
	return slices.Equal(x, y)
}

// causeFor is find, but adds a cause that is missing.
func (s *story) causeFor(v *visit, origin api.QueueName, text, id string) *cause {
	c := s.find(origin, text)
	if c == nil {
		c = &cause{errorCell: errorCell{Error: text, Origin: origin, Page: v}, id: id}
		s.Causes = append(s.Causes, c)
	}
	return c
}

// traceCauses fetches the traces for the page of one id. A list only links to that page, because each channel costs a
// request to each node.
func (p *Pages) traceCauses(v *visit, body *messages) {
	byOrigin := map[api.QueueName][]*cause{}
	add := func(s story, ownPage string) {
		for _, c := range s.Causes {
			if body.ByID && (len(byOrigin) < tracedChannels || byOrigin[c.Origin] != nil) {
				byOrigin[c.Origin] = append(byOrigin[c.Origin], c)
			} else {
				c.TracesPath = cmp.Or(ownPage, p.channelLink(c.Origin.Topic, c.Origin.Channel))
			}
		}
	}
	add(body.Story, "")
	for i := range body.Found {
		add(body.Found[i].Story, body.Found[i].Link)
	}
	var fetching sync.WaitGroup
	for origin, causes := range byOrigin {
		fetching.Go(func() {
			failures := mapSlice(causes, func(c *cause) api.Failure { return api.Failure{Error: c.Error} })
			traces := newChannelTraces(p.Admin.TracesOfErrors(v.ctx(), origin, failures))
			index := letters.NewTraces(traces.all)
			for _, c := range causes {
				c.chooseTraces(index.Of(&letters.Group{Error: c.Error}), traces.missing)
			}
		})
	}
	fetching.Wait()
}

// chooseTraces keeps the message's own among the traces of its error or, without any, all of them.
func (c *cause) chooseTraces(ofError []api.Trace, missing []string) {
	own := slices.DeleteFunc(slices.Clone(ofError), func(t api.Trace) bool { return t.ID != c.id })
	if c.IsOfOtherJob = len(own) == 0; c.IsOfOtherJob {
		c.setTraces(ofError, missing)
	} else {
		c.setTraces(own, nil)
	}
}
