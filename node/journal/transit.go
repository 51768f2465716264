package journal

// Stage says how far the move of a log to another journal has come. It is stored as its number.
type Stage uint8

// The stages of a log.
const (
	AtRest   Stage = iota
	Arriving       // it is a copy that does not count yet
	Arrived        // it is a copy that counts, and its source may still ask for it
	Leaving        // it is an original, which counts only if its copy has not arrived
)

// Hidden reports whether no channel may read a log at this stage.
func (s Stage) Hidden() bool { return s == Arriving || s == Leaving }

// Stage returns how far a move of this log to or from another journal has come.
func (t *Topic) Stage() Stage {
	h, _ := t.view()
	return h.stage
}

// Destination returns where a Leaving log goes.
func (t *Topic) Destination() string {
	h, _ := t.view()
	return h.destination
}

// SetStage records how far the log's move between journals has come, and where a Leaving log goes. It does not wait for
// the disk, but precedes later publishes.
func (t *Topic) SetStage(stage Stage, destination string) {
	defer t.lockToPropose()()
	next := t.header
	next.stage, next.destination = stage, destination
	t.changeHeader(kindRetain, next.appendRetain(nil))
}

// Stage returns how far a move of this log to or from another journal had come in the held
// snapshot.
func (t *HeldTopic) Stage() Stage { return t.state.stage }
