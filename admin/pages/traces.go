package pages

import (
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/admin/letters"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/errtext"
)

const (
	// tracesShown limits the traces of one row.
	tracesShown = 25

	// tracedChannels limits the channels whose traces one page has, because each costs a request to each node.
	tracedChannels = 20
)

// errorCell is an error in a table. It takes two lines, and shows its traces when it is opened.
type errorCell struct {
	// Reason is empty in a row of dead letters, which may have several.
	Reason, Error string

	// Origin is the channel whose workers had the error. It is empty if that is unknown.
	Origin api.QueueName

	// IsOpen is set for the row to whose traces a link has led.
	IsOpen bool

	// Traces has the newest ones, and MoreTraces counts the others.
	Traces     []api.Trace
	MoreTraces int

	// Missing has a sentence for each reason why there may be further traces.
	Missing []string

	// TracesPath leads to a page that has the traces, if this one has not fetched them.
	TracesPath string

	// Page formats times and links.
	Page *visit
}

var lineBreaks = regexp.MustCompile(`\s*\n\s*`)

// Summary returns the error on one line, without Python's heading, which would fill the row on a phone.
func (c errorCell) Summary() string {
	lines := strings.TrimPrefix(strings.TrimSpace(errorLines(c.Error)), "Traceback (most recent call last):\n")
	return lineBreaks.ReplaceAllString(lines, " ")
}

// channelTraces holds the traces of a channel, and says in sentences why some may be missing.
type channelTraces struct {
	all     []api.Trace
	missing []string
}

// fetchTraces never fails, because a page is useful without its traces.
func (p *Pages) fetchTraces(v *visit, of api.QueueName) channelTraces {
	return newChannelTraces(p.Admin.Traces(v.ctx(), of.Topic, of.Channel))
}

func newChannelTraces(list *admin.TraceList, err error) channelTraces {
	if err != nil {
		return channelTraces{missing: []string{admin.Cause(err)}}
	}
	return channelTraces{list.Traces, mapSlice(list.Missing, func(m api.Unsearched) string { return m.Node + " " + m.Reason })}
}

// setTraces gives the cell those traces of its channel that belong to its row.
func (c *errorCell) setTraces(ofRow []api.Trace, missing []string) {
	c.Traces = ofRow[:min(len(ofRow), tracesShown)]
	c.MoreTraces, c.Missing = len(ofRow)-len(c.Traces), missing
}

// errorRow is one of a channel's latest errors.
type errorRow struct {
	api.Failure
	Cell errorCell

	// Key stays the same while the error repeats, so that an update of the page leaves the row open.
	Key string

	// OtherWorkers follows the latest worker's name. StandsOut is set if it blames one worker.
	OtherWorkers string
	StandsOut    bool
}

// errorRows returns the latest errors of a channel with their traces. It fetches no others, because an open page
// calls it every two seconds.
func (p *Pages) errorRows(v *visit, c *admin.ChannelDetail) []errorRow {
	if len(c.Errors) == 0 {
		return nil
	}
	origin := api.QueueName{Topic: c.Topic, Channel: c.Name}
	traces, byKey := newChannelTraces(p.Admin.TracesOfErrors(v.ctx(), origin, c.Errors)), map[string][]api.Trace{}
	for _, t := range traces.all {
		key := errtext.ErrorKey(t.Reason, t.Error)
		byKey[key] = append(byKey[key], t)
	}
	return mapSlice(c.Errors, func(f api.Failure) errorRow {
		row := errorRow{
			Failure: f, Key: errtext.ErrorKey(f.Reason, f.Error),
			OtherWorkers: admin.DescribeOtherWorkers(f), StandsOut: f.TopWorker != "",
			Cell: errorCell{Reason: f.Reason, Error: f.Error, Origin: origin, Page: v},
		}
		row.Cell.setTraces(byKey[row.Key], traces.missing)
		return row
	})
}

// addTraces fills the cells of the rows of dead letters. It opens the row that ?open= names.
func (p *Pages) addTraces(v *visit, s *letterSearch, rows []letterGroup) {
	opened := slices.IndexFunc(rows, func(r letterGroup) bool { return r.SharesKey(v.param("open")) })
	byOrigin := map[api.QueueName][]*letterGroup{}
	for i := range rows {
		r := &rows[i]
		origin := api.QueueName{Topic: r.Topic, Channel: r.Channel}
		r.Cell = errorCell{Error: r.Error, Origin: origin, IsOpen: i == opened, Page: v}
		switch {
		case r.Error == "":
		case len(byOrigin) < tracedChannels, byOrigin[origin] != nil, i == opened:
			byOrigin[origin] = append(byOrigin[origin], r)
		default:
			r.Cell.TracesPath = p.tracesLink(s, r.Key)
		}
	}
	var fetching sync.WaitGroup
	for origin, rows := range byOrigin {
		fetching.Go(func() {
			traces := p.fetchTraces(v, origin)
			index := letters.NewTraces(traces.all)
			for _, r := range rows {
				r.Cell.setTraces(index.Of(&r.Group), traces.missing)
			}
		})
	}
	fetching.Wait()
}

// tracesLink leads to the counts of a search, with the row of one group opened.
func (p *Pages) tracesLink(s *letterSearch, group string) string {
	return p.BasePath + letterErrorsPath + s.query("group", "", "open", group) + "#traces"
}
