// Package sim runs a mesh of whole nodes in one process, on virtual time, and holds it to package model. It uses the nodes as their users
// do, by TCP and HTTP, on a simulated network and simulated disks. docs/contributors/testing.md says how to run it.
//
// A Script is a list of steps. Plan draws one from a seed, Run runs it, and Shrink cuts one that breaks a promise down to the steps that
// matter. Scripts worth keeping are in testdata.
//
//	script.go    the text of scripts
//	steps.go     what clients and operators do
//	faults.go    what happens to machines, disks and the network
//	health.go    waiting until the mesh is well
//	reports.go   what nodes and disks tell of messages
//	plan.go      the features that a seed draws; plan_faults.go has its faults
//	ending.go    what follows every script: end the faults, consume everything, compare
//	world.go     the nodes; disk.go, client.go and consumer.go are their surroundings
//	goclient.go  node/client as a consumer and a publisher
//	poller.go    a consumer that uses HTTP
//	bubble.go    virtual time
package sim
