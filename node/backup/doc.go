// Package backup copies a running mesh into a file (Take), checks such a file (Verify), and fills an empty mesh from it (Restore).
//
// A backup is logical: it holds messages with the channels that have yet to finish them, and nothing of journals or nodes. So it fits a mesh
// of any size and any later release. file.go and record.go define the format.
//
// Take and Restore run in the command. They ask each node over HTTP and keep their progress themselves,
// so they outlive any node. A survey is one round of asking all nodes for their state, and a hold is a
// snapshot of a node's journals.
//
// # Files
//
//	file, record    the format: frames, batches and records
//	summary         counting the contents of a file
//	mesh, sidecars  the answers of nodes, surveys, retries, and nodes that are not waited for
//	migrate         the leftovers of release 0.3.0
//
//	take, hold      finding a consistent set of snapshots, and keeping them alive
//	streams         reading them into the file, merged by time
//	replace         whether a new backup may overwrite an old one
//	confirm         telling the nodes how a backup has ended
//
//	restore         the steps of a restore, in their order
//	choice, target  which topics are restored, and whether the mesh may take them
//	plan, single    the policies for a whole mesh, and for single topics
//	forecast, fit   what policies, limits and disks would do to the messages
//	tally           how far an earlier run has come
//	mark            closing topics to clients, and opening them again
//	destination     the node and queue that get each record
//	store           sending batches, and sending them again
//
// This package is a part of the program and may change. The format of the file only grows.
package backup
