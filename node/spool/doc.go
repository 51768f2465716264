// Package spool is the disk queue: messages that memory does not hold wait in files, in the format of a stock nsqd. It is the only
// package that knows go-diskqueue.
//
// This package is a part of the program and may change.
package spool
