package queue

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/testdisk"
)

func TestInterruptedCopyReachesEveryChannel(t *testing.T) {
	ends := map[string]func(*scene){
		"retry": func(*scene) { time.Sleep(2 * copyRetry) },
		"stop":  func(s *scene) { s.restart() },
		"kill":  func(s *scene) { s.kill() },
		"kill in a stop": func(s *scene) {
			succeed(s.t, s.Save())
			s.kill()
		},
	}
	for name, end := range ends {
		for _, refusing := range []string{"c", "d"} {
			t.Run(name+" after a refusal by "+refusing, func(t *testing.T) {
				inScene(t, "", func(t *testing.T, s *scene) {
					s.topic().Pause(true)
					channelOf(t, s.topic(), "d")
					s.fill("a", "b", "c")
					s.disk.Fail(testdisk.Write, "t?"+refusing+".*")
					s.topic().Pause(false)
					synctest.Wait()
					persist(t, s.Broker)
					s.disk.Mend()
					end(s)
					for _, channel := range []string{"c", "d"} {
						got := drain(t, channelOf(t, s.topic(), channel))
						if name == "kill" && channel != refusing { // it may have had the batch before
							got = got[:min(len(got), 3)]
						}
						wantBodies(t, got, "a", "b", "c")
					}
					s.restart()
					s.wantLeft()
				}, withoutMemory, func(o *Options) { o.SyncEvery = 1 })
			})
		}
	}
}

func TestInterruptedCopyFromMemorySurvivesAKillInAStop(t *testing.T) {
	for _, refusing := range []string{"c", "d"} {
		inScene(t, "", func(t *testing.T, s *scene) {
			channelOf(t, s.topic(), "d")
			s.fill("a", "b") // they fill the memory of the channels
			s.topic().Pause(true)
			s.fill("c", "d")
			s.disk.Fail(testdisk.Write, "t?"+refusing+".*")
			s.topic().Pause(false)
			synctest.Wait()
			s.disk.Mend()
			succeed(t, s.Save())
			s.kill()
			for _, c := range s.topic().Channels() {
				wantBodies(t, slices.Sorted(slices.Values(drain(t, c))), "a", "b", "c", "d")
			}
		}, func(o *Options) { o.MemQueueSize = 2 })
	}
}

func TestEphemeralQueuesKeepMessagesForTheRelay(t *testing.T) {
	inScene(t, "", func(t *testing.T, s *scene) {
		tp := topicOf(t, s.Broker, "e#ephemeral")
		publish(t, tp, "a", "b")
		c := channelOf(t, tp, "c#ephemeral")
		synctest.Wait()
		publish(t, tp, "c", "d")
		wantBodies(t, drain(t, c), "a", "b", "c", "d")
	}, withoutMemory, func(o *Options) { o.Relayed = func(string) bool { return true } })
}
