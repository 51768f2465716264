package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// A restore writes down no progress, because such a note could disagree with the journals after a crash. It sends the records of a topic in
// a fixed order, one batch at a time, and nobody else writes to a closed topic. So the length of its streams says where to go on.

// tally counts the records of a durable topic, to resume its restore and to check the result.
type tally struct {
	// storedEarlier counts the records that an interrupted run has stored. It is 0 if the topic
	// begins again.
	storedEarlier uint64

	// walked counts the records that this walk through the file has met so far.
	walked uint64

	// ends holds the last stored record of each stream, until the dry run meets it at the end of a
	// batch. If a node has lost records or has some twice, they do not fit the first batches of the
	// file.
	ends []recordKey

	// matches is set if the dry run has found the stored records to be the beginning of the file.
	matches bool
}

// recordKey identifies a record within its topic.
type recordKey struct {
	id        message.ID
	timestamp int64
}

// continues reports whether a topic's restore resumes after what an interrupted run has stored. t may be nil.
func (t *tally) continues() bool { return t != nil && t.storedEarlier > 0 }

// dryRun counts the next batch of the backup. It sets t.matches if the records that an interrupted restore has
// stored are the start of the backup: their count must fall on the end of a batch, and the last record of each stream
// (t.ends) must be the last one of some batch up to there.
func (t *tally) dryRun(batch []Record) {
	t.walked += uint64(len(batch))
	last := &batch[len(batch)-1]
	if i := slices.Index(t.ends, recordKey{last.ID, last.Timestamp}); i >= 0 && t.walked <= t.storedEarlier {
		t.ends = slices.Delete(t.ends, i, i+1)
		t.matches = len(t.ends) == 0 && t.walked == t.storedEarlier
	}
}

// countRecords returns how many records were ever appended to the streams, which number them from 1.
func countRecords(streams []stream) (records uint64) {
	for _, s := range streams {
		records += s.Last
	}
	return records
}

// readTallies reads how many records of each durable topic an interrupted restore has stored, and the last one in each
// journal. The dry run compares them with the backup to decide whether the topic can resume.
func (r *Restorer) readTallies(ctx context.Context, startOver bool) error {
	r.tallies = map[string]*tally{}
	streams, nodeRules := r.before.streamsByTopic(), r.plan.inForceOnEach(r.before)
	for topic := range r.backup.Contents {
		if !isDurableOnAll(nodeRules, topic) {
			continue
		}
		t := &tally{}
		r.tallies[topic] = t
		if startOver || r.marks.of(topic) != r.marks.claimed { // claimed means that all records are from this restore
			continue
		}
		t.storedEarlier = countRecords(streams[topic])
		for _, s := range streams[topic] {
			last, err := r.mesh.firstRecord(ctx, s, s.Last)
			if err != nil {
				return err
			}
			last = cmp.Or(last, &Record{}) // somebody has emptied the topic, so nothing matches
			t.ends = append(t.ends, recordKey{last.ID, last.Timestamp})
		}
	}
	return nil
}

// isDurableOnAll reports whether a topic will be durable on all nodes, whose config files may differ.
func isDurableOnAll(nodeRules []*policy.Index, topic string) bool {
	return !slices.ContainsFunc(nodeRules, func(rules *policy.Index) bool { return !rules.For(topic).Durable() })
}

// chooseContinuedTopics decides where an interrupted restore resumes. A topic continues if the dry run found its stored
// records to match the start of the backup, and otherwise begins again.
func (r *Restorer) chooseContinuedTopics() {
	var continued, again []string
	for topic, t := range r.tallies {
		if t.matches {
			continued = append(continued, topic)
		} else if t.storedEarlier > 0 {
			again = append(again, topic)
			t.storedEarlier = 0
		}
		t.walked = 0
	}
	r.plan.noteAbout(continued, "the restore of %s goes on where it was interrupted")
	r.plan.noteAbout(again, "the restore of %s begins again, because the stored part has changed")
}

// surveyStreams returns the state of all nodes, for counting the stored messages. It fails if the count could be wrong:
// a live node does not answer, or a replicated journal has no single leader.
func (m *Mesh) surveyStreams(ctx context.Context) (*survey, error) {
	s, err := m.survey(ctx)
	if err != nil {
		return nil, err
	}
	if len(s.unreachable) > 0 {
		return nil, errors.New(s.unreachable[0])
	}
	return s, s.checkLeaders()
}

// hasArrived reports whether the last batch of a topic is stored, after its answer was lost.
func (r *Restorer) hasArrived(ctx context.Context, topic string, records int) (bool, error) {
	s, err := r.mesh.surveyStreams(ctx)
	if err != nil {
		return false, err
	}
	stored, sent := countRecords(s.streamsByTopic()[topic]), r.tallies[topic].walked
	switch {
	case stored == sent:
		return true, nil
	case len(s.absent) > 0 && r.inForce.For(topic).Replicas <= 1: // a node that is down may have the only copy
		return false, s.checkNodes()
	case stored+uint64(records) == sent:
		return false, nil
	}
	return false, miscounted(topic, stored, sent)
}

func miscounted(topic string, stored, sent uint64) error {
	return fmt.Errorf("the nodes have %d records of topic %s, and %d were sent", stored, topic, sent)
}

// checkCounts returns an error unless the nodes have as many records as the file.
func (r *Restorer) checkCounts(ctx context.Context) error {
	return r.mesh.retry(ctx, func() error {
		s, err := r.mesh.surveyStreams(ctx)
		if err != nil {
			return err
		}
		streams := s.streamsByTopic()
		for topic, t := range r.tallies {
			if stored := countRecords(streams[topic]); stored != t.walked {
				return cmp.Or(s.checkNodes(), miscounted(topic, stored, t.walked))
			}
		}
		return nil
	})
}
