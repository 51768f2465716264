// Command torture runs a mesh of real nodes under load while it injects faults, and then checks the promises of docs/guarantees.md: no
// acknowledged message is lost except by a fault that may lose it, no message is invented, delivered early or redelivered after it was
// certainly finished, and all nodes give the same answers in the end. docs/torture.md is its manual.
//
// It treats the product as a black box and uses only its ports, files and signals, so the nodes are those that ship and their faults are
// real. A ledger (ledger.go) records every attempted publish and every delivery; its lock is a leaf. A seed determines the plan of faults;
// the timing of everything else is up to the machine. No check depends on speed.
package main
