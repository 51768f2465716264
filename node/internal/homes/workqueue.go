package homes

import (
	"sync"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// workQueue holds the topics that Run has been asked to review.
type workQueue struct {
	// wake gets a signal after each addition.
	wake chan struct{}

	// mu guards the fields below.
	mu sync.Mutex

	topics []string

	// all is set if every topic is to be reviewed.
	all bool
}

func (q *workQueue) add(topics ...string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.topics = append(q.topics, topics...)
	sleep.Signal(q.wake)
}

func (q *workQueue) addAll() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.all = true
	sleep.Signal(q.wake)
}

// take empties the queue. all says that addAll was called.
func (q *workQueue) take() (topics []string, all bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	topics, all = q.topics, q.all
	q.topics, q.all = nil, false
	return topics, all
}
