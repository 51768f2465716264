// Command torture runs a mesh of real nodes under load while faults strike it and an operator works on it. Package model, which the simulation
// shares, judges what publishers and consumers see. In the end all nodes must give the same answers. docs/contributors/testing.md is its manual.
//
// It treats the product as a black box and uses only its ports, files and signals, so the nodes are those that ship and their faults are
// real. A seed determines the plan of faults; the timing of everything else is up to the machine. No check depends on speed.
package main
