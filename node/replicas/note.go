package replicas

import (
	"iter"
	"slices"
	"strconv"
	"strings"
)

// A note says which replicas a node has: a version with letters, and for each replica a space, the journal, a slash, the server without its
// node, and letters. Unknown letters are ignored. It fits into 4 KB with 100 replicas; more are not announced.
const (
	noteVersion = "1"

	// noteFull follows the version if the node's disk has reached its reserve.
	noteFull = 'f'

	// noteSmall follows noteFull if over half of the reserve is left, so that the node still takes
	// small topics.
	noteSmall = 's'

	// noteLacks comes after those, with the number of bytes that the disk lacks of its reserve.
	noteLacks = '-'

	// noteDamaged marks a replica that is damaged, and is to be removed from the group.
	noteDamaged = 'x'

	// noteRepairing marks a replica that cannot read some messages, and tries to fetch them.
	noteRepairing = 'r'

	// noteWantsZone marks a leader that waits for its turn to move another replica to a better zone.
	noteWantsZone = 'z'

	// noteWantsBalance is like noteWantsZone, for a move that gains no zone.
	noteWantsBalance = 'w'

	// noteMoving marks a leader that is moving another replica.
	noteMoving = 'm'

	noMove = 0

	maxAnnounced = 100
)

// announce gossips this node's disk space and replicas if they have changed. For example, "1f-4096 JOURNAL/SERVERx" is
// format 1, a full disk that lacks 4096 bytes, and one damaged replica.
func (r *Replicas) announce() {
	note := noteVersion
	if len(r.all()) > 0 && !r.hasFreeSpace(0) { // a node without replicas does not check again, and would look full forever
		note += string(noteFull)
		if free, reserve := r.o.Space(); free > reserve/2 {
			note += string(noteSmall)
		}
		note += string(noteLacks) + strconv.FormatInt(r.shortage(), 10)
	}
	for _, s := range r.announced() {
		note += " " + s.ID + "/" + ServerName(s.Server)
		if s.Damaged && !s.hasOpenDispute() { // asks to be replaced, unless the leader may be the one at fault
			note += string(noteDamaged)
		}
		if s.isRepairing() {
			note += string(noteRepairing)
		}
		if s.move != noMove {
			note += string(s.move)
		}
	}
	if r.o.Sidecar && !r.HasCopies() {
		note = "" // a node without a note is no candidate for replicas
	}
	if note != r.note {
		r.note = note
		r.o.Announce(note)
	}
}

// announced returns the replicas that this node gossips: up to maxAnnounced, without those of deleted journals.
func (r *Replicas) announced() []state {
	all := r.states()
	return all[:min(len(all), maxAnnounced)]
}

// diskFlags returns the first word of the node's note, such as "1f-4096".
func (n Node) diskFlags() string {
	word, _, _ := strings.Cut(n.Note, " ")
	return word
}

// isFull reports whether a node's disk is nearly full.
func (n Node) isFull() bool { return strings.ContainsRune(n.diskFlags(), noteFull) }

// shortage returns how many bytes a node says that it must free to reach its minimum of free space, or unknownShortage.
func (n Node) shortage() int64 {
	if !n.isFull() {
		return 0
	}
	_, number, _ := strings.Cut(n.diskFlags(), string(noteLacks))
	bytes, err := strconv.ParseInt(number, 10, 64)
	if err != nil {
		return unknownShortage
	}
	return bytes
}

// takesSmallTopics reports whether a node accepts publishes at least for topics that use little disk. A nearly full
// node does while over half of its reserve of free space is left.
func (n Node) takesSmallTopics() bool {
	return !n.isFull() || strings.ContainsRune(n.diskFlags(), noteSmall)
}

// replicaCount counts the replicas that a node announces.
func (n Node) replicaCount() int { return strings.Count(n.Note, " ") }

// replicaOf finds a journal in the node's gossiped list of replicas, whose words are JOURNAL/SERVER and flag letters.
// It returns the Raft server's name and the letters, or empty strings.
func (n Node) replicaOf(id string) (server, letters string) {
	_, found, _ := strings.Cut(n.Note, " "+id+"/")
	found, _, _ = strings.Cut(found, " ")
	if len(found) < idLength {
		return "", ""
	}
	return n.ID + "/" + found[:idLength], found[idLength:]
}

// journals yields the ids of the journals of which the node announces a replica.
func (n Node) journals() iter.Seq[string] {
	return func(yield func(id string) bool) {
		for word := range strings.FieldsSeq(n.Note) {
			if id, _, isReplica := strings.Cut(word, "/"); isReplica && !yield(id) {
				return
			}
		}
	}
}

// lacksReplica reports whether the node's note shows that it does not have a server. A full list proves nothing.
func (n Node) lacksReplica(id, server string) bool {
	has, _ := n.replicaOf(id)
	return has != server && n.replicaCount() < maxAnnounced
}

// hasDamaged reports whether a live node announces that its replica of a journal is damaged and should be replaced.
func (n Node) hasDamaged(id, server string) bool {
	has, letters := n.replicaOf(id)
	return n.Alive && has == server && strings.ContainsRune(letters, noteDamaged)
}

// isRepairing reports whether a node's replica of a journal has messages that it cannot read.
func (n Node) isRepairing(id string) bool {
	_, letters := n.replicaOf(id)
	return strings.ContainsRune(letters, noteRepairing)
}

// moves yields the journals that a node gossips as moving a replica or waiting to, with the letter that says which.
func (n Node) moves() iter.Seq2[string, rune] {
	return func(yield func(id string, letter rune) bool) {
		for word := range strings.FieldsSeq(n.Note) {
			id, rest, _ := strings.Cut(word, "/")
			for _, letter := range rest[min(idLength, len(rest)):] { // the letters follow the server's id
				if slices.Contains(moveOrder, letter) && !yield(id, letter) {
					return
				}
			}
		}
	}
}
