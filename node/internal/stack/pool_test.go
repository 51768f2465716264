package stack

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestBlockedTasksHoldUpNoOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const tasks = 1000
		var p Pool
		var began atomic.Int32
		release := make(chan struct{})
		defer close(release) // the bubble fails if a goroutine is left
		for i := range tasks {
			p.Go(func() {
				began.Add(1)
				if i%3 == 0 {
					<-release
				}
			})
		}
		synctest.Wait()
		if began.Load() != tasks {
			t.Errorf("%d of %d tasks have begun", began.Load(), tasks)
		}
	})
}

func TestBurstOfTasksSharesGoroutines(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const tasks = 1000
	var p Pool
	var done sync.WaitGroup
	task := done.Done
	burst := func() {
		done.Add(tasks)
		for range tasks {
			p.Go(task)
		}
		done.Wait()
	}
	if n := testing.AllocsPerRun(10, burst); n > tasks/10 { // each new goroutine takes one
		t.Errorf("%d tasks took %.0f allocations", tasks, n)
	}
}

func TestPoolThatIsNeverIdleStaysSmall(t *testing.T) {
	p := Pool{starting: true} // so that this test takes the tasks
	p.Go(func() {})
	for range 1000 {
		p.Go(func() {})
		p.take(false)
	}
	if cap(p.tasks) > 8 {
		t.Errorf("two waiting tasks take %d places", cap(p.tasks))
	}
}
