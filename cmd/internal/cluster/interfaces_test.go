package cluster

import "github.com/nsqmesh/nsqmesh/node/backup"

// A restore finds the code of a refusal by type assertion. That is checked in a test, because this
// package does not import package backup.
var _ backup.CodedError = refusal{}
