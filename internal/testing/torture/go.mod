// A module of its own, so that FUSE is no dependency of nsqmesh.
module github.com/nsqmesh/nsqmesh/internal/testing/torture

go 1.27.0

require (
	github.com/anishathalye/porcupine v1.3.1
	github.com/hanwen/go-fuse/v2 v2.12.1
	github.com/nsqio/go-nsq v1.2.0
	github.com/nsqmesh/nsqmesh v0.0.0
	golang.org/x/sys v0.51.0
)

require (
	github.com/golang/snappy v1.0.0 // indirect
	golang.org/x/sync v0.25.0 // indirect
)

replace github.com/nsqmesh/nsqmesh => ../../..
