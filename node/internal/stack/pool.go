package stack

import "sync"

// Pool runs tasks that come in bursts, such as one for each topic of a write. They share a few goroutines, whose stacks
// are grown once. A task may still block as long as it likes: while tasks wait, a new goroutine is always on its way
// to them. An idle pool has no goroutine, and the zero value is ready.
type Pool struct {
	// mu guards the fields below.
	mu sync.Mutex

	// tasks holds the waiting tasks from the index next on. Earlier elements are nil.
	tasks []func()

	next int

	// starting is set while a new goroutine has yet to take its first task, so that no second one is
	// started.
	starting bool
}

// Go runs a task on another goroutine. It does not block.
func (p *Pool) Go(task func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.next > len(p.tasks)/2 { // under a steady load the list may never be empty
		waiting := copy(p.tasks, p.tasks[p.next:])
		clear(p.tasks[waiting:])
		p.tasks, p.next = p.tasks[:waiting], 0
	}
	p.tasks = append(p.tasks, task)
	p.ensureWorker()
}

// ensureWorker starts a goroutine if tasks wait and none is on its way. p.mu is held.
func (p *Pool) ensureWorker() {
	if p.next < len(p.tasks) && !p.starting {
		p.starting = true
		go p.work()
	}
}

// work runs tasks until none waits.
func (p *Pool) work() {
	for isFirst := true; ; isFirst = false {
		task := p.take(isFirst)
		if task == nil {
			return
		}
		if isFirst {
			Grow()
		}
		task()
	}
}

// take returns the oldest task, or nil. isFirst says that the caller's goroutine has just started.
func (p *Pool) take(isFirst bool) (task func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if isFirst {
		p.starting = false
	}
	if p.next < len(p.tasks) {
		task, p.tasks[p.next] = p.tasks[p.next], nil
		p.next++
	}
	p.ensureWorker() // the task may block
	return task
}
