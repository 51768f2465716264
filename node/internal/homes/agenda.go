package homes

import (
	"sync"

	"github.com/nsqmesh/nsqmesh/node/sleep"
)

// agenda holds the topics that Run has been asked to review.
type agenda struct {
	wake chan struct{} // receives after each addition

	mu     sync.Mutex // guards what follows
	topics []string
	all    bool
}

func (a *agenda) add(topics ...string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.topics = append(a.topics, topics...)
	sleep.Signal(a.wake)
}

func (a *agenda) addAll() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.all = true
	sleep.Signal(a.wake)
}

// take empties the agenda. all says that addAll was called.
func (a *agenda) take() (topics []string, all bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	topics, all = a.topics, a.all
	a.topics, a.all = nil, false
	return topics, all
}
