//go:build !unix

package main

import "os"

// drainSignal is nil where there is no such signal; nsqmesh node drain works everywhere.
var drainSignal os.Signal
