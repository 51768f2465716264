//go:build !linux

package main

import (
	"errors"
	"math/rand/v2"
	"os/exec"
)

// What follows needs Linux.

var errNotHere = errors.New("it needs Linux")

func (w *namespaces) degrade() (func(), error) { return nil, errNotHere }

// dieWithParent does nothing: nodes outlive a run that is killed.
func dieWithParent(*exec.Cmd) {}

type disk struct{ cuts, lies bool }

func mountDisk(string, string) (*disk, error)    { return nil, errNotHere }
func (d *disk) unmount()                         {}
func (d *disk) set(breakage)                     {}
func (d *disk) cutPower(*rand.Rand) (int, error) { return 0, errNotHere }
