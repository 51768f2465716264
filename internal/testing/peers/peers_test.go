package main

import (
	"os/exec"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

func TestEveryGroupMustGetAMessage(t *testing.T) {
	j := newJob(1, time.Hour)
	j.groups = 2
	body := j.next(1)[0]
	j.confirmed.Add(1)
	for _, step := range []struct{ group, missing int }{{0, 1}, {0, 1}, {1, 0}} {
		j.recordArrival(subscription{group: step.group}, body)
		if j.missing() != int64(step.missing) {
			t.Fatalf("after a delivery to group %d, %d are missing, want %d", step.group, j.missing(), step.missing)
		}
	}
}

func TestLatencyIncludesTheWaitOfAStalledPublisher(t *testing.T) {
	j := newJob(0, time.Hour)
	j.measureLatency(time.Second)
	j.next(1)
	j.began, j.woke = j.began.Add(-time.Hour), time.Time{}
	for _, body := range j.next(rate) {
		j.recordArrival(firstSubscription, body)
	}
	if got := j.percentiles(); got == nil || got[0] < time.Hour-time.Second {
		t.Fatalf("latencies after a stall of an hour: %v", got)
	}
}

func TestAnIdealQueueGivesATaskToTheFirstFreeWorker(t *testing.T) {
	tasks := []task{{due: 0, takes: 100}, {due: 1, takes: 10}, {due: 2, takes: 10}, {due: 3, takes: 200}, {due: 4, takes: 1}, {due: 150, takes: 1}}
	if got, want := idealWaits(tasks, 2), []time.Duration{0, 0, 9, 18, 96, 0}; !slices.Equal(got, want) {
		t.Fatalf("waits are %d, want %d", got, want)
	}
}

func TestTasksAreTheSameEachTimeAndKeepWorkersBusy(t *testing.T) {
	tasks := drawTasks(time.Minute)
	if !slices.Equal(tasks, drawTasks(time.Minute)) {
		t.Fatal("two draws differ")
	}
	var work time.Duration
	long := 0
	for _, one := range tasks {
		if work += one.takes; one.takes == longTask {
			long++
		}
	}
	if busy := work.Minutes() / handlers; busy < 0.69 || busy > 0.7 || len(tasks) != 50*long {
		t.Fatalf("%d tasks, of which %d are long, keep workers busy for %.3f of the time", len(tasks), long, busy)
	}
}

func TestTheLevelDefaultAloneRunsOnlyTheLeadingTable(t *testing.T) {
	chosen, loads, err := selectShapes(nil, []level{unset})
	var names []string
	for _, s := range chosen[unset] {
		names = append(names, s.name)
	}
	if want := []string{"1kB", "batches", "defaults", "100-topics"}; err != nil || len(chosen) != 1 || loads != nil || !slices.Equal(names, want) {
		t.Fatalf("got %v of %d levels, %d workloads and %v, want only %v", names, len(chosen), len(loads), err, want)
	}
}

func TestOnlyAnotherReleaseGetsAPolicyAtTheLevelDefault(t *testing.T) {
	if got := (mesh{}).policy(&server{}, unset); got != "" {
		t.Errorf("today's nodes get the policy %s", got)
	}
	if got, want := (mesh{release: "old"}).policy(&server{}, unset), `"durability":"fsync"`; got != want {
		t.Errorf("another release gets the policy %q, want %q", got, want)
	}
}

func TestSlowDiskDelaysBothKindsOfSync(t *testing.T) {
	const delay = 200 * time.Millisecond
	c := exec.Command("sh", "-c", "touch file && sync file && sync --data file")
	c.Dir = t.TempDir()
	start := time.Now()
	if err := startWithSlowDisk(c, delay); err != nil {
		t.Fatal(err)
	}
	err := c.Wait()
	if took := time.Since(start); err != nil || took < 2*delay {
		t.Fatalf("two syncs took %v: %v", took, err)
	}
}

// ackLog records the delivery tags that a RabbitMQ consumer acknowledges.
type ackLog struct {
	amqp.Acknowledger
	tags []uint64
}

func (l *ackLog) Ack(tag uint64, _ bool) error {
	l.tags = append(l.tags, tag)
	return nil
}

func TestRabbitConsumerAcknowledgesFullBatchesAndTheRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		acks, messages := &ackLog{}, make(chan amqp.Delivery) // without a buffer, as in the library
		go func() {
			defer close(messages)
			for tag := uint64(1); tag <= 6; tag++ {
				messages <- amqp.Delivery{Acknowledger: acks, DeliveryTag: tag}
				if tag == 4 {
					time.Sleep(2 * ackDelay)
				}
			}
		}()
		ackInBatches(messages, 3, func([]byte) {})
		if want := []uint64{3, 4, 6}; !slices.Equal(acks.tags, want) {
			t.Fatalf("acknowledged up to %v, want %v", acks.tags, want)
		}
	})
}
