// Package backup copies a running mesh into a file (Take), checks such a file (Verify), and fills an empty mesh from it (Restore).
//
// A backup is logical: it holds messages with the channels that have yet to finish them, and nothing of journals or nodes. So it fits a mesh
// of any size and any later release. file.go and record.go define the format.
//
// Take and Restore run in the command. They ask each node over HTTP (mesh.go), and nodes keep no state for them, so they outlive any node.
//
// This package is a part of the program and may change. The format of the file only grows.
package backup
