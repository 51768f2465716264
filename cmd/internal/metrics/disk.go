package metrics

import "github.com/nsqmesh/nsqmesh/httpapi/api"

// disk sends the usage of the data directory, and returns the usage of each topic.
func (s *scrape) disk(d api.Disk) map[string]api.TopicDisk {
	var sum api.TopicDisk
	byTopic := map[string]api.TopicDisk{}
	for _, t := range d.Topics {
		sum.Add(t)
		byTopic[t.Topic] = t
	}
	used := func(bytes int64, use string) {
		gauge(s, "disk_used_bytes", "Space of the data directory, which adds up to what du says. Use is waiting, retained or copies for all topics, "+
			"journals for their logs and reserved space, delivered for the read parts of disk queues, or other.", bytes, "use", use)
	}
	used(sum.Waiting, "waiting")
	used(sum.Retained, "retained")
	used(sum.Copies, "copies")
	used(d.Rest.Journals, "journals")
	used(d.Rest.Delivered, "delivered")
	used(d.Rest.Other, "other")
	return byTopic
}

func (s *scrape) topicDisk(t api.TopicDisk) {
	if t.Bytes() == 0 {
		return
	}
	const help = "Disk space of the topic on this node: waiting messages, retained ones, and replicas of those that other nodes deliver. Absent while it takes none."
	gauge(s, "topic_disk_bytes", help, t.Waiting, "topic", t.Topic, "use", "waiting")
	gauge(s, "topic_disk_bytes", help, t.Retained, "topic", t.Topic, "use", "retained")
	gauge(s, "topic_disk_bytes", help, t.Copies, "topic", t.Topic, "use", "copies")
}
