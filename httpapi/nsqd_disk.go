package httpapi

import (
	"net/http"
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// disk answers with what fills the data directory. With ?topic=, or for a restricted user, it counts only the selected
// topics.
func (a *Nsqd) disk(req *http.Request, q *params) (any, error) {
	topic, hidden := q.Get("topic"), a.routes.hiddenTopics(req)
	d, err := a.Disk(topic)
	if err != nil || (topic == "" && hidden == nil) {
		return d, err
	}
	d.Topics = slices.DeleteFunc(d.Topics, func(t api.TopicDisk) bool {
		return (topic != "" && t.Topic != topic) || (hidden != nil && hidden(t.Topic))
	})
	d.Total, d.Rest = 0, api.DiskRest{}
	for _, t := range d.Topics {
		d.Total += t.Bytes()
	}
	return d, nil
}
