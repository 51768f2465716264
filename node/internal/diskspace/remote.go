package diskspace

import "sync"

// Report is what another node says about its disk, in bytes. The zero value has no room.
type Report struct {
	Free, Total int64

	// Claimed is what a stop of that node would have to write.
	Claimed int64
}

// RemoteRoom decides which other nodes can take the messages that a stop could not save. A node takes such
// a batch into memory without asking its disk, so the sender must see that it leaves the room for a stop.
type RemoteRoom struct {
	// keepsReserve is set if the mesh has durable topics, whose history would give way at the reserve.
	keepsReserve bool

	// mu guards disks, which has an entry for the id of each node that was measured.
	mu    sync.Mutex
	disks map[string]*remoteDisk
}

// remoteDisk is the latest report of a node, and the bytes that were sent there.
type remoteDisk struct {
	Report

	// begun sums up the batches that Begin has admitted, and ended those of them that are over.
	begun, ended int64

	// reported is what ended was when the report was asked for. It may lack any later batch.
	reported int64
}

// NewRemoteRoom returns a RemoteRoom in which no node has room until it is measured.
func NewRemoteRoom(hasDurableTopics bool) *RemoteRoom {
	return &RemoteRoom{keepsReserve: hasDurableTopics, disks: map[string]*remoteDisk{}}
}

// diskOf returns the entry of a node, which it adds if it is missing. r.mu is held.
func (r *RemoteRoom) diskOf(node string) *remoteDisk {
	if r.disks[node] == nil {
		r.disks[node] = new(remoteDisk)
	}
	return r.disks[node]
}

// Measure records the report that ask fetches from a node. After an error the earlier one stays.
func (r *RemoteRoom) Measure(node string, ask func() (Report, error)) error {
	r.mu.Lock()
	disk := r.diskOf(node)
	ended := disk.ended
	r.mu.Unlock()
	report, err := ask()
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	disk.Report, disk.reported = report, ended
	return nil
}

// Begin reports whether a node has room for a batch. If so, End must follow once that is stored or has
// failed. senders counts the nodes that stop, each of which may be sending as much as this one.
func (r *RemoteRoom) Begin(node string, bytes int64, senders int) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	disk := r.diskOf(node)
	disk.begun += bytes
	fits := r.fits(disk, int64(senders))
	if !fits {
		disk.begun -= bytes
	}
	return fits
}

// fits reports whether a disk can take the batches that have begun. r.mu is held.
func (r *RemoteRoom) fits(disk *remoteDisk, senders int64) bool {
	arriving := func(d *remoteDisk) int64 { return (d.begun - d.reported) * senders }
	var allStops int64 // nobody can tell which nodes share a disk
	for _, d := range r.disks {
		allStops += d.Claimed + arriving(d)
	}
	margin := wholeMargin(disk.Total)
	hasRoomNow := allStops+margin <= disk.Free
	keepsThatRoom := disk.Claimed+arriving(disk)+margin <= mostKept(disk.Total) // or a later backlog could take it
	// A report does not say which reserve its node keeps, so this is the larger one.
	leavesReserve := !r.keepsReserve || disk.Free-arriving(disk) >= reserveForReplicas(disk.Total)
	return hasRoomNow && keepsThatRoom && leavesReserve
}

// End ends a batch that Begin has admitted.
func (r *RemoteRoom) End(node string, bytes int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.diskOf(node).ended += bytes
}
