package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// recoveries holds, by the headings of recoveryPages, functions that cause the trouble and take the page's steps.
var recoveries = map[string]func(*recoveryDrill){
	"Start a disk elsewhere":            startDiskElsewhere,
	"Replace a lost node":               replaceLostNode,
	"Most replicas are lost":            loseMostReplicas,
	"All permanent nodes are lost":      loseAllPermanentNodes,
	"Sidecars have outlived their mesh": outliveTheMesh,
	"A lost node returns":               returnAfterRecovery,
	"One disk is restored":              restoreOneDisk,
	"All disks are restored":            restoreAllDisks,
	"Restore one topic":                 restoreDeletedTopic,
	"Most replicas are damaged":         damageMostReplicas,
	"A local journal is damaged":        damageLocalJournal,
	"A small file is damaged":           removeSmallFiles,
	"A Raft directory is damaged":       damageRaftDirectory,
	"Most voters are lost":              loseMostVoters,
	"All voters and spares are lost":    loseAllVoters,
	"Two catalog groups have formed":    formTwoGroups,
}

// recoveryPages returns the pages with procedures for a recovery. Each such procedure has numbered steps.
func recoveryPages(t *testing.T) string {
	return readManual(t, "recovery.md") + readManual(t, "appendix/recovery.md") +
		readManual(t, "appendix/sidecars.md") + readManual(t, "appendix/raft.md")
}

// recoveryHeadings returns the headings of the procedures that have commands.
func recoveryHeadings(t *testing.T) (headings []string) {
	for _, section := range regexp.MustCompile(`\n#+ `).Split(recoveryPages(t), -1) {
		heading, text, _ := strings.Cut(section, "\n")
		if strings.Contains(text, "\n1. ") && heading != "Check the result" && heading != "A disk queue cannot be read" {
			headings = append(headings, heading)
		}
	}
	if len(headings) < len(recoveries) {
		t.Fatalf("there are %d drills, but only the procedures %q", len(recoveries), headings)
	}
	return headings
}

// Each procedure for a recovery ends with a working mesh, and loses no more messages than the page says.
func TestRecoveryProceduresEndWithAWorkingMesh(t *testing.T) {
	long(t)
	withOwnVoters := []string{"Most voters are lost", "All voters and spares are lost", "Two catalog groups have formed"}
	var drills sync.WaitGroup
	defer drills.Wait()
	slots := make(chan struct{}, 2) // each drill has up to eight nodes, and more would starve the other tests
	for _, heading := range recoveryHeadings(t) {
		drill := func(t *testing.T) {
			if recoveries[heading] == nil {
				t.Fatal("this procedure has no drill")
			}
			flags := []string{threeVoters}
			if slices.Contains(withOwnVoters, heading) {
				flags = nil
			}
			d := startDrill(t, flags...)
			d.follow(heading)
			recoveries[heading](d)
			d.checkResult()
		}
		slots <- struct{}{}
		drills.Go(func() {
			defer func() { <-slots }()
			t.Run(heading, drill)
		})
	}
}

// The procedure for damaged replicas also serves those that a bug has made contradict their log.
func TestContradictedReplicasAreRecoveredWhereTheStatusSays(t *testing.T) {
	long(t)
	d := startDrill(t, threeVoters)
	d.follow("Most replicas are damaged")
	markDisputed := func(sealed []byte) []byte {
		var fields map[string]json.RawMessage
		d.check(json.Unmarshal(sealed, &fields))
		delete(fields, "check")
		fields["damaged"], fields["disputed"] = []byte("true"), []byte("10")
		text, err := json.Marshal(fields)
		d.check(err)
		return files.Seal(text)
	}
	ids := d.stoppedJournals(func() {
		for _, p := range []*process{d.a, d.b, d.c} {
			p.Kill()
		}
		for _, p := range []*process{d.b, d.c} {
			d.rewrite(p, "journal/replicas", "group", markDisputed)
			d.rewrite(p, "journal/replicas", "group.copy", markDisputed)
		}
		d.start(d.a, d.b, d.c)
	})
	testkit.Retry(t, func() error {
		out, _ := d.try(d.a, "journal status")
		for _, p := range []*process{d.b, d.c} {
			if strings.Count(out, "the replica on "+d.names[p]+" has stopped") < len(ids) {
				return errors.New(out)
			}
		}
		return nil
	})
	d.stop(d.a, d.b, d.c)
	recoverJournal, discard := d.next("journal recover"), d.next("journal discard")
	for _, id := range ids {
		d.must(d.b, recoverJournal, "JOURNAL", id)
		d.must(d.c, recoverJournal, "JOURNAL", id)
		d.must(d.a, discard, "JOURNAL", id)
	}
	d.start(d.a, d.b, d.c)
	d.chooseHomes()
	d.checkResult()
}

func startDiskElsewhere(d *recoveryDrill) {
	d.c.Kill()
	d.c.start(fixedPorts(d.t)...)
}

func replaceLostNode(d *recoveryDrill) {
	d.lose(d.c)
	d.add(threeVoters)
	d.forget(d.a, d.c)
}

func loseMostReplicas(d *recoveryDrill) { recoverOnLastNode(d) }

func recoverOnLastNode(d *recoveryDrill) (journals string) {
	journals = strings.Join(d.stoppedJournals(func() { d.lose(d.b, d.c) }), " ")
	d.stop(d.a)
	d.must(d.a, d.next("journal recover"), "JOURNAL", journals)
	d.step("raft recover", d.a)
	d.start(d.a)
	d.add(threeVoters)
	d.add(threeVoters)
	d.forget(d.a, d.b, d.c)
	d.chooseHomes()
	return journals
}

func returnAfterRecovery(d *recoveryDrill) {
	recoverJournal, discardCatalog := d.next("journal recover"), d.next("raft discard")
	d.follow("Most replicas are lost")
	d.must(d.c, recoverJournal, "JOURNAL", recoverOnLastNode(d))
	d.must(d.c, discardCatalog)
	d.start(d.c)
}

func loseAllPermanentNodes(d *recoveryDrill) {
	file := d.backUp()
	for _, p := range []*process{d.a, d.b, d.c} {
		p.Kill()
	}
	d.stop(d.side)
	d.step("mesh leave", d.side)
	d.seeds = nil
	d.a, d.b, d.c = d.add(threeVoters), d.add(threeVoters), d.add(threeVoters)
	d.step("mesh --check", d.a)
	d.must(d.a, d.next("backup restore"), "FILE", file)
	d.start(d.side)
}

func outliveTheMesh(d *recoveryDrill) {
	old := []*process{d.a, d.b, d.c}
	d.lose(old...)
	d.giveUp("safe")
	d.giveUp("keyed")
	again := func(p *process) *process { return d.add(threeVoters, "--gossip-address="+p.addr.Gossip) }
	d.a, d.b, d.c = again(d.a), again(d.b), again(d.c)
	waitForNodes(d.t, 4, d.running()...)
	d.next("mesh leave") // only for a sidecar that is refused, as in loseAllPermanentNodes
	d.stop(d.side)
	d.step("raft discard", d.side)
	d.start(d.side)
	d.forget(d.side, old...)
	d.chooseHomes()
}

func restoreOneDisk(d *recoveryDrill) {
	restore := d.snapshot(d.c)
	d.publish("later")
	d.c.Kill()
	restore()
	d.giveUp("later orders at " + d.names[d.c])
	d.step("journal discard", d.c)
	d.step("raft discard", d.c)
	d.start(d.c)
}

func restoreAllDisks(d *recoveryDrill) {
	restores := []func(){d.snapshot(d.a), d.snapshot(d.b)}
	d.publish("later") // which only the last snapshot has
	d.giveUp("later orders")
	d.must(d.a, "mesh --check --strict --wait=1h")
	restores = append(restores, d.snapshot(d.c))
	d.must(d.side, "topic delete orders --yes") // which the sidecar must not repeat
	d.giveUp("orders at " + d.names[d.side])
	d.stop(d.side, d.a, d.b, d.c)
	for _, restore := range restores {
		restore()
	}
	d.step("mesh leave", d.side)
	list, recoverJournal := d.next("journal recover"), d.next("journal recover")
	for _, p := range []*process{d.a, d.b, d.c} {
		d.must(p, recoverJournal, "JOURNAL", d.must(p, list))
	}
	d.step("raft recover", d.c)
	d.step("raft discard", d.a, d.b)
	d.start(d.nodes...)
	d.chooseHomes()
}

func restoreDeletedTopic(d *recoveryDrill) {
	file := d.backUp()
	d.must(d.a, "topic delete orders --yes")
	d.must(d.a, "channel create orders/c")
	restoreOrders(d, file)
}

func restoreOrders(d *recoveryDrill, file string) {
	d.must(d.a, d.next("backup restore"), "FILE", file)
	d.consume("orders_restored", "orders")
	d.step("topic delete", d.a)
}

func damageMostReplicas(d *recoveryDrill) {
	ids := d.stoppedJournals(func() {
		for _, p := range []*process{d.a, d.b, d.c} {
			p.Kill()
		}
		d.overwrite(d.b, "journal/replicas", "state")
		d.overwrite(d.c, "journal/replicas", "state")
		d.start(d.a, d.b, d.c)
	})
	d.stop(d.a, d.b, d.c)
	recoverJournal, discard := d.next("journal recover"), d.next("journal discard")
	for _, id := range ids {
		d.must(d.a, recoverJournal, "JOURNAL", id)
		for _, p := range []*process{d.b, d.c} {
			_, err := d.try(p, recoverJournal, "JOURNAL", id)
			wantWords(d.t, fmt.Sprint(err), "beyond recovery", "nsqmesh journal discard --data-path="+p.dir+" "+id)
			d.must(p, discard, "JOURNAL", id)
		}
	}
	d.start(d.a, d.b, d.c)
	d.chooseHomes()
}

func damageLocalJournal(d *recoveryDrill) {
	file := d.backUp()
	d.c.Kill()
	d.overwrite(d.c, "journal/fsync", "state")
	d.step("journal discard", d.c)
	d.start(d.c)
	d.must(d.a, "mesh --check --wait=1h")
	d.follow("Restore one topic")
	restoreOrders(d, file)
}

func removeSmallFiles(d *recoveryDrill) {
	forget := d.next("mesh forget")
	d.c.Kill()
	d.overwrite(d.c, ".", "nsqmesh.registry") // or it would supply a damaged id
	d.follow("One disk is restored")
	d.step("journal discard", d.c)
	d.step("raft discard", d.c)
	for _, name := range []string{"nsqd.dat", "nsqmesh.id"} {
		d.check(os.Remove(filepath.Join(d.c.dir, name)))
	}
	d.c.start("--node-name=renamed")
	d.soon(d.a, forget, "NODE", d.names[d.c])
}

func damageRaftDirectory(d *recoveryDrill) {
	d.stop(d.c)
	d.overwrite(d.c, "raft", "raft.db")
	d.step("raft discard", d.c)
	d.start(d.c)
}

// addVoters adds three voters. They come after the journals have got their replicas, so their loss stops no journal.
func addVoters(d *recoveryDrill) []*process {
	voters := []*process{d.add(threeVoters), d.add(threeVoters), d.add(threeVoters)}
	waitForGroup(d.t, 3, 0, d.nodes...)
	return voters
}

func loseMostVoters(d *recoveryDrill) {
	voters := addVoters(d)
	survivor, spare := voters[0], d.add(threeVoters)
	waitForGroup(d.t, 3, 1, spare)
	d.lose(voters[1:]...)
	wantWords(d.t, d.must(survivor, d.next("raft status")), "applied_index")
	d.stop(survivor)
	d.step("raft recover", survivor)
	d.start(survivor)
	d.stop(spare)
	d.step("raft discard", spare)
	d.start(spare)
	d.add(threeVoters)
	d.forget(d.a, voters[1:]...)
}

func loseAllVoters(d *recoveryDrill) {
	rest, voters := d.running(), addVoters(d)
	d.lose(voters...)
	d.stop(rest...)
	d.step("raft discard", rest...)
	d.start(rest...)
	for range voters {
		d.add(threeVoters)
	}
	d.forget(d.a, voters...)
}

func formTwoGroups(d *recoveryDrill) {
	d.stop(d.nodes...)
	kept, other := []*process{d.a}, []*process{d.b, d.c, d.side}
	for _, side := range [][]*process{kept, other} { // each runs while the other is down
		side[0].flags = append(side[0].flags, "--raft-bootstrap-expect=1")
		d.start(side...)
		waitForGroup(d.t, 1, 0, side...)
		d.stop(side...)
	}
	d.start(d.nodes...)
	testkit.Wait(d.t, "the advice", func() bool { return strings.Contains(d.a.Log.String(), "raft discard --data-path=DIR catalog") })
	wantWords(d.t, d.must(d.c, d.next("raft status")), d.b.raft().ClusterID)
	d.stop(other...)
	d.step("raft discard", other...)
	d.b.flags = d.b.flags[:len(d.b.flags)-1] // it is no candidate any more
	d.start(other...)
}
