package sim

import (
	"github.com/nsqmesh/nsqmesh/internal/seeded"
)

// The simulation plays these seeded faults itself, behind the back of the model, so that the product needs no switch for them.
const (
	ignoreSyncs    seeded.Fault = "ignore-syncs"      // a sync of messages succeeds and does nothing
	ignoreNoSpace  seeded.Fault = "ignore-no-space"   // a publish that fails gets OK
	refuseInSplit  seeded.Fault = "refuse-in-split"   // a node that is cut off has no room either
	stayLocal      seeded.Fault = "stay-local"        // nodes do not hear from each other
	startUnaware   seeded.Fault = seeded.StartUnaware // a node that starts again does not hear from the others
	noCatalog      seeded.Fault = "no-catalog"        // the catalog group does not form
	outliveCrash   seeded.Fault = "outlive-crash"     // lookups go on listing a node that is down
	hideUnsearched seeded.Fault = "hide-unsearched"   // a search does not name the nodes that it lacks
	hideUncounted  seeded.Fault = "hide-uncounted"    // nor does a preview
	loseQueueFiles seeded.Fault = "lose-queue-files"  // a crash takes the disk queues
	stopUnsaved    seeded.Fault = "stop-unsaved"      // a clean stop saves nothing
	storeElsewhere seeded.Fault = "store-elsewhere"   // the next node takes a publish
	finishRequeued seeded.Fault = "finish-requeued"   // a REQ acts as a FIN
	changeBody     seeded.Fault = "change-body"       // a message that comes again has another body
	restamp        seeded.Fault = "restamp"           // it has a new timestamp
	exceedReady    seeded.Fault = "exceed-ready"      // a consumer gets one message more than its RDY
	deleteLate     seeded.Fault = "delete-late"       // a delete strikes again a second after its call
	noRelay        seeded.Fault = "no-relay"          // messages wait for a consumer on their own node
	loseTouch      seeded.Fault = "lose-touch"        // a TOUCH has no effect
	keepFiles      seeded.Fault = "keep-files"        // removing a file frees no space
	withholdOKs    seeded.Fault = "withhold-oks"      // no answer follows the first error of a connection
	fillStopRoom   seeded.Fault = "fill-stop-room"    // backlogs take the room for a stop
	ignoreIDs      seeded.Fault = "ignore-ids"        // an action by id takes all messages
)

// ignoring returns the fault in which the calls of a route get OK and have no effect.
func ignoring(route string) seeded.Fault { return seeded.Fault("ignore " + route) }

// cutUnseen cuts a node off, and does not tell the model.
func (w *world) cutUnseen(n *node) {
	for number := range w.nodes {
		if number != n.number {
			w.cuts = append(w.cuts, [2]int{n.number, number}, [2]int{number, n.number})
		}
	}
}
