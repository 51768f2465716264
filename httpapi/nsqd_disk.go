package httpapi

import (
	"net/http"
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// disk answers with what fills the data directory. With a topic, and for a user who may see only some, it has only those and no rest.
func (a *Nsqd) disk(req *http.Request, q *params) (any, error) {
	topic, hidden := q.Get("topic"), a.routes.hidden(req)
	d, err := a.Disk(topic)
	if err != nil || topic == "" && hidden == nil {
		return d, err
	}
	d.Topics = slices.DeleteFunc(d.Topics, func(t api.TopicDisk) bool {
		return topic != "" && t.Topic != topic || hidden != nil && hidden(t.Topic)
	})
	d.Total, d.Rest = 0, api.DiskRest{}
	for _, t := range d.Topics {
		d.Total += t.Bytes()
	}
	return d, nil
}
