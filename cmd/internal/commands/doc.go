// Package commands holds the commands that publish, consume, copy and inspect on a mesh. Each is a cli.Tool; to add one, write a file
// here and list it in cmd/nsqmesh/commands.go.
//
// A tool finishes a message only when it is safe at its destination, and on Ctrl-C it first completes the messages that it holds.
// Commands use node/client for V2 and package cluster for HTTP; they do not depend on the internals of a node.
package commands
