package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/url"
	"runtime/metrics"
	"strings"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/loglimit"
	"github.com/nsqmesh/nsqmesh/internal/openapi"
	"github.com/nsqmesh/nsqmesh/node"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/nsqd"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// Queues are the topics and channels of this node.
type Queues interface {
	// FindTopic returns nil if this node does not have the topic.
	FindTopic(name string) *queue.Topic

	// Stats returns the counters of a topic and channel. An empty name means all.
	Stats(topic, channel string) []api.Topic

	// Moved returns the topics whose counters have changed since the last call with these marks, and
	// the names of the deleted ones.
	Moved(queue.Marks) (moved []api.Topic, gone []string)

	// Letter returns the origin of a dead letter, if it is known.
	Letter(id message.ID) (queue.Letter, bool)

	Health() error
}

// Metadata creates, deletes, pauses and empties topics and channels, on this node and possibly on others. When a method returns nil, a pause
// is on disk and other changes will be soon, as with a stock nsqd. If a name is missing everywhere, the error is
// queue.ErrTopicNotFound or queue.ErrChannelNotFound. Creating an existing name is not an error, and creating a channel does not
// create its topic.
type Metadata interface {
	CreateTopic(ctx context.Context, topic string) error
	DeleteTopic(ctx context.Context, topic string) error
	PauseTopic(ctx context.Context, topic string, paused bool) error
	CreateChannel(ctx context.Context, topic, channel string) error
	DeleteChannel(ctx context.Context, topic, channel string) error
	PauseChannel(ctx context.Context, topic, channel string, paused bool) error

	// Empty drops the messages of a channel or, if channel is empty, of the topic queue.
	Empty(ctx context.Context, topic, channel string) error
}

// Limits holds the limits for publishes.
type Limits struct {
	// MaxMsgSize limits one message, in bytes.
	MaxMsgSize int64

	// MaxBodySize limits the whole body of /mpub, in bytes.
	MaxBodySize int64

	// MaxReqTimeout is the longest delay on a topic that is not stored. See policy.Limits.DeferLimit for the others.
	MaxReqTimeout time.Duration
}

// Config reads and changes the options of the running node by their keys in the config file. Values are those in effect:
// strings, numbers, booleans, durations and lists, and the number of an option that is one of a fixed set of words.
type Config interface {
	Get(key string) (value any, ok bool)
	// Set changes an option until the next start and returns its new value, or ErrFixedOption or ErrInvalidValue.
	Set(key string, body []byte) (value any, err error)
}

var (
	ErrFixedOption  = errors.New("option is unknown or cannot be changed")
	ErrInvalidValue = errors.New("invalid value for the option")
)

// NsqdOptions configures the API of an nsqd.
type NsqdOptions struct {
	Queues   Queues
	Metadata Metadata

	// Uncounted lists the stores whose messages the counters of Queues may lack. It may be nil.
	Uncounted func(topic, channel string) api.UncountedStores

	// Topic returns the topic of a publish. It creates a missing one if the policies allow that.
	Topic func(name string) (*queue.Topic, error)

	Publish func(*queue.Topic, []message.Message) error

	// ID is the node's id in its mesh, with which it refuses requests for other nodes. It may be empty.
	ID string

	// Node serves features that a stock nsqd lacks, such as policies, searches, replays, backups and
	// workers.
	Node *node.Node

	// Clients lists the connections of the TCP protocol, and the workers that use this API.
	Clients func() []nsqd.ClientStats

	Config Config

	// Info is the part of /info that does not change while the node runs.
	Info api.Info

	Limits Limits

	// DefaultScope is "local" or "mesh" for a delete that names no scope. If it is empty, such a delete takes no
	// backlog from another node.
	DefaultScope string

	// Refused is called for each publish that gets an error: with a reason if the protocol refuses it, else with the error of the node.
	// It may be nil.
	Refused func(topic string, reason api.Reason, err error)

	// TurnedAway is called for each worker that is not let in, and for each publisher that fails to log
	// in. Its topic and channel are as the client has sent them. It may be nil.
	TurnedAway func(api.Lockout)

	// Refusals returns the topics that refuse publishes. It may be nil.
	Refusals func(context.Context) []api.TopicRefusal

	// Withdraw takes waiting messages out of a channel or, without one, out of the topic queue.
	Withdraw func(context.Context, *queue.Topic, *queue.Channel, queue.Withdrawal) (int, error)

	// Disconnect closes the connections from a remote address and returns how many there were.
	Disconnect func(address string) int

	// These limit a worker's polls, as they do a consumer on TCP.
	MsgTimeout, MaxMsgTimeout time.Duration
	MaxRdyCount               int64

	// HasHungUp reports whether a request's connection was closed, sooner than its context does. It may be nil.
	HasHungUp func(*http.Request) bool

	// IsInReserve reports whether a request's connection was accepted although file descriptors are short. A finish
	// on it receives no messages. It may be nil.
	IsInReserve func(*http.Request) bool

	// OnBackup is called with the request that begins a backup. It may be nil.
	OnBackup func(*http.Request)

	// OnBackupEnd is called with the request that ends one, and with the reason if it has failed. It may be nil.
	OnBackupEnd func(req *http.Request, failure string)

	// MeshID returns the id of the mesh, and whether the node still looks for its first member. It is nil without gossip.
	MeshID func() (id string, unjoined bool)

	// NotReady returns why the node should get no messages, or nothing if it is ready.
	NotReady func() []string

	// Metrics serves /metrics to Prometheus.
	Metrics http.Handler

	Draining Draining

	// Journals lists the replicas of journals on this node.
	Journals func() []api.Journal

	// Disk measures the data directory. If a topic is given, only that topic's share is complete.
	Disk func(topic string) (api.Disk, error)

	// Vitals returns the node's part of /vitals. The handler adds the rest, such as the figures of
	// Go's runtime.
	Vitals func() api.Vitals

	// History serves /history. If it is nil, those routes are left out.
	History History

	// Audit returns the log of the actions taken on this node. If it is nil, /audit is left out.
	Audit func() (json.RawMessage, error)

	// AuditPart returns the part of that log which a query selects. If it is nil, queries are ignored.
	AuditPart func(url.Values) (json.RawMessage, error)

	// Remembered returns the last counters that this node has of the node with an HTTP address, or
	// nil if it has none. The field may be nil.
	Remembered func(address string) json.RawMessage

	// Policies is ignored. The policies come from Node.
	Policies func() policy.Rules

	// Gate checks the rights of each request. If it is nil, everybody may do everything.
	Gate *access.Gate

	// Events records changes in the audit log. It may be nil.
	Events *admin.Admin

	Log *slog.Logger
}

// Nsqd is the HTTP API of an nsqd.
type Nsqd struct {
	NsqdOptions
	routes *router

	// batches pools *batch values, which saves each publish an allocation.
	batches sync.Pool

	// warnBinary limits the warning about a deprecated value of the parameter "binary" to one.
	warnBinary sync.Once

	// ignoredDelays limits the warnings about delays that are ignored or shortened.
	ignoredDelays loglimit.Limiter

	// changes lets /stats?since= list only the topics that have changed.
	changes *changeTracker

	// recentBackups keeps the many requests of one backup from each being recorded as its start.
	recentBackups loglimit.Limiter

	polls pollLimits
}

// NewNsqd returns the HTTP API of an nsqd, with all its routes registered.
func NewNsqd(o NsqdOptions) *Nsqd {
	a := &Nsqd{NsqdOptions: o, changes: newChangeTracker(), polls: newPollLimits(&o)}
	a.batches.New = func() any { return new(batch) }
	r := newRouter(o.Gate, o.Log)
	r.onDenied = func(req *http.Request, err error) { a.countDenied(req, access.LockoutOf(req.RemoteAddr, err)) }
	r.events, r.nodeID = o.Events, o.ID
	a.routes = r
	r.plain(openapi.Ping, nothing, a.ping)
	r.api(opGetInfo, nothing, a.info)
	r.api(opGetStats, viewsSome, a.stats)
	r.quiet(opGetDrain, viewsAll, a.drainStatus)
	r.change(opStartDrain, admin.DrainNode, a.drain)
	r.change(opCancelDrain, admin.CancelDrain, a.cancelDrain)
	r.quiet(opListJournals, viewsAll, func(*http.Request, *params) (any, error) { return api.Journals{Journals: a.Journals()}, nil })
	r.quiet(opGetNodeDisk, viewsSome, a.disk)
	r.quiet(opGetVitals, viewsSome, a.vitals)
	if a.History != nil {
		r.quiet(opGetNodeHistory, viewsAll, a.history)
		r.quiet(opGetHistoryBase, viewsAll, a.historyBase)
		r.quiet(opGetTrends, viewsAll, func(*http.Request, *params) (any, error) { return a.History.Trends(), nil })
	}
	if a.Audit != nil {
		r.quiet(opGetNodeAudit, ofMesh(access.Audit), a.audit)
	}
	r.quiet(opGetRemembered, viewsAll, a.remembered)
	r.quiet(opCheckLive, nothing, func(*http.Request, *params) (any, error) {
		return api.Health{Status: "live", Reasons: []string{}}, nil
	})
	r.route(opCheckReady, nothing, a.readiness(true))
	r.raw(opGetMetrics, viewsAll, func(w http.ResponseWriter, req *http.Request) { a.Metrics.ServeHTTP(w, req) })
	r.quiet(opPublish, ofTopic(access.Publish), a.countingRefusals(a.pub))
	r.quiet(opPublishBatch, ofTopic(access.Publish), a.countingRefusals(a.mpub))
	r.quiet(opCancelJob, a.needsOfCancel, a.cancelJob)
	r.quiet(opFindJob, ofTopic(access.Consume), a.findJob)
	a.addWorkers(r)
	a.addTopics(r)
	a.addChannels(r)
	a.addBackup(r)
	a.addDefinition(r)
	addPolicies(r, a.Node)
	a.addMessages(r)
	addFind(r, a.Node)
	r.api(openapi.GetOption, viewsAll, a.getConfig)
	r.change(openapi.SetOption, admin.SetOption, a.putConfig)
	addPprof(r, opListProfiles)
	r.plain(opSetBlockRate, profiles, setBlockRate)
	r.plain(opFreeMemory, profiles, freeMemory)
	return a
}

func (a *Nsqd) ServeHTTP(w http.ResponseWriter, req *http.Request) { a.routes.ServeHTTP(w, req) }

func (a *Nsqd) ping(*http.Request, *params) (any, error) {
	health := a.health()
	if health != healthy {
		return nil, &apiError{http.StatusInternalServerError, health}
	}
	return health, nil
}

const healthy = "OK"

// health returns the node's health in the words of /ping and /stats.
func (a *Nsqd) health() string {
	if err := a.Queues.Health(); err != nil {
		return "NOK - " + err.Error()
	}
	return healthy
}

// readiness answers /health/ready, with the reasons or without. It is polled every few seconds, so it is not logged.
func (a *Nsqd) readiness(details bool) answerer {
	return func(w http.ResponseWriter, _ *http.Request) int {
		return writeReadiness(w, a.NotReady(), details)
	}
}

// writeReadiness answers /health/ready and returns the status, which is 503 if there are reasons. It
// shows them only if details is set.
func writeReadiness(w http.ResponseWriter, reasons []string, details bool) int {
	health, status := api.Health{Status: "ready", Reasons: []string{}}, http.StatusOK
	if len(reasons) > 0 {
		health.Status, status = "not ready", http.StatusServiceUnavailable
		if details {
			health.Reasons = reasons
		}
	}
	body, _ := json.Marshal(health) // strings cannot fail
	write(w, status, jsonType, body)
	return status
}

func (a *Nsqd) info(*http.Request, *params) (any, error) {
	answer := a.Info
	answer.Draining = a.Draining.Draining()
	return answer, nil
}

// vitals serves the state of the process and its disk, with flags that tell commands what this node supports. It is
// polled, so it uses runtime/metrics, which does not stop the world.
func (a *Nsqd) vitals(req *http.Request, q *params) (any, error) {
	samples := []metrics.Sample{
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/total:bytes"}, {Name: "/sched/goroutines:goroutines"},
	}
	metrics.Read(samples)
	answer := a.Vitals()
	answer.TailLooks, answer.ChecksOrigins = true, true
	answer.Refusing = new(answer.Refused())
	if q.Get("refusals") == "true" { // only on request, because it may ask other nodes
		answer.Refusing.Topics = a.visibleRefusals(req)
	}
	if a.routes.hiddenTopics(req) != nil {
		answer.Refusing.ByDisk, answer.Incidents = nil, nil
	}
	answer.HeapBytes, answer.SystemBytes, answer.Goroutines = samples[0].Value.Uint64(), samples[1].Value.Uint64(), samples[2].Value.Uint64()
	if a.Draining.Draining() && a.routes.hiddenTopics(req) == nil { // Status visits all queues, and its errors may name any topic
		answer.Drain = new(a.Draining.Status().Drain)
	}
	return answer, nil
}

var errValueEmptyOrTooBig = &apiError{http.StatusRequestEntityTooLarge, "INVALID_VALUE"}

func optionOf(req *http.Request) string { return strings.TrimPrefix(req.URL.Path, "/config/") }

// getConfig returns an option. The router encodes it: strings as bare text, durations as nanoseconds and the rest as JSON.
func (a *Nsqd) getConfig(req *http.Request, _ *params) (any, error) {
	value, ok := a.Config.Get(optionOf(req))
	if !ok {
		return nil, ErrFixedOption // also stands for an unknown option
	}
	if servers, isList := value.([]string); isList && optionOf(req) == "auth_http_addresses" {
		// A profile has the command line, so its readers know the passwords anyway.
		if sender, _, _ := a.routes.gate.Caller(req); !sender.May(access.Need{Rights: access.Profile}) {
			return withoutSecrets(servers), nil
		}
	}
	return value, nil
}

// withoutSecrets masks the credentials and the query of each URL. It does not parse them, because a
// password with an unescaped character must be masked too.
func withoutSecrets(urls []string) []string {
	const mask = "xxxxx"
	masked := make([]string, len(urls))
	for i, rest := range urls {
		if scheme, after, ok := strings.Cut(rest, "://"); ok {
			masked[i], rest = scheme+"://", after
		}
		at, query := strings.LastIndex(rest, "@"), strings.Index(rest, "?")
		if query >= 0 && query < at { // either may be a part of the secret
			masked[i] += mask
			continue
		}
		if query >= 0 {
			rest = rest[:query+1] + mask
		}
		if at >= 0 {
			rest = mask + rest[at:]
		}
		masked[i] += rest
	}
	return masked
}

// putConfig sets the option in the path to the value in the body, until the next start.
func (a *Nsqd) putConfig(req *http.Request, _ *params, act admin.Action) (any, error) {
	body, err := readBody(req, a.Limits.MaxMsgSize)
	if err != nil {
		return nil, errInternal // the client disconnected
	}
	if body == "" || int64(len(body)) > a.Limits.MaxMsgSize {
		return nil, errValueEmptyOrTooBig
	}
	return a.Config.Set(act.Name, []byte(body))
}
