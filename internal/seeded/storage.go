package seeded

// Faults of journals and their raft groups.
const (
	CommitUncompared Fault = "commit-uncompared"  // a follower applies entries of its log that it has not compared with the leader's
	RepairAtRest     Fault = "repair-at-rest"     // damaged messages are fetched only from a copy that has applied the newest entry
	ShedHistory      Fault = "shed-history"       // a leader with a short disk removes retained messages, whether or not that helps
	AckRepeatEarly   Fault = "ack-repeat-early"   // a repeated id gets OK while its original is still being written
	ReadyWhenEmpty   Fault = "ready-when-empty"   // a node that has lost its disk is ready without its replicas
	DrainCountsNodes Fault = "drain-counts-nodes" // a drain counts on each replica whose node is up
	ObeyAnyEnd       Fault = "obey-any-end"       // a replica ends when another has, even if it has messages
	SkipForFinished  Fault = "skip-for-finished"  // unique leaves a publish out for a job that has ended
)

var ofStorage = []Fault{CommitUncompared, RepairAtRest, ShedHistory, AckRepeatEarly, ReadyWhenEmpty, DrainCountsNodes, ObeyAnyEnd, SkipForFinished}
