package node

import (
	"github.com/nsqmesh/nsqmesh/node/internal/drain"
	"github.com/nsqmesh/nsqmesh/node/internal/intents"
	"github.com/nsqmesh/nsqmesh/node/internal/lastbackup"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/internal/policies"
	"github.com/nsqmesh/nsqmesh/node/internal/schedule"
	"github.com/nsqmesh/nsqmesh/node/internal/witnesses"
)

// The types of internal parts that ports and the server use.
type (
	Catalog      = peers.Catalog
	Definitions  = policies.Definitions
	Lookup       = intents.Lookup
	IdleChannels = intents.IdleChannels
	Drainer      = drain.Drainer
	DrainOptions = drain.Options
	DrainStatus  = drain.Status
	Witnesses    = witnesses.Witnesses
	EventLog     = witnesses.EventLog
	LastBackup   = lastbackup.LastBackup

	ScheduleStatus = schedule.Status
)

// The states of a drain.
const (
	Serving = drain.Serving
	Waiting = drain.Waiting
	Moving  = drain.Moving
	Drained = drain.Drained
	Failed  = drain.Failed
)

// The errors of changes and drains.
var (
	ErrNoQuorum     = peers.ErrNoQuorum
	ErrNoPolicy     = policies.ErrNoPolicy
	ErrNotDraining  = drain.ErrNotDraining
	ErrLeaving      = drain.ErrLeaving
	ErrDrainTimeout = drain.ErrDrainTimeout
	ErrIsHome       = drain.ErrIsHome
)
