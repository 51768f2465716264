package queue

import (
	"fmt"

	"github.com/nsqmesh/nsqmesh/internal/files"
)

// AddToMetadata adds topics and channels to the nsqd.dat of a stopped node, and returns all that the file then lists.
// Pauses stay. The caller holds the lock of the data directory.
func AddToMetadata(disk files.System, dataPath string, more []Names) (all []Names, _ error) {
	file := newMetadata(disk, dataPath, "", nil).file
	saved, err := file.Load(nil)
	if err != nil {
		return nil, err
	}
	content := saved.Value
	content.Topics = withNames(content.Topics, more)
	if err := file.Save(content); err != nil {
		return nil, fmt.Errorf("write metadata: %w", err)
	}
	for _, t := range content.Topics {
		n := Names{Topic: t.Name}
		for _, c := range t.Channels {
			n.Channels = append(n.Channels, c.Name)
		}
		all = append(all, n)
	}
	return all, nil
}

// FlightCopiesName names the disk queue in which a node that was killed during a stop has left a channel's messages in flight.
func FlightCopiesName(topic, channel string) string { return QueueName(topic, channel) + copiesSuffix }
