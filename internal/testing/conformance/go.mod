// A module of its own: the transcripts are no part of what users download, and the runner shares no code with the program that it tests.
module github.com/nsqmesh/nsqmesh/internal/testing/conformance

go 1.27.0

require github.com/golang/snappy v1.0.0
