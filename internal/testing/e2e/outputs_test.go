package e2e

// The exit statuses and the JSON of commands, as a script knows them from the manual.
const (
	exitOK = iota
	exitFault
	exitUsage
)

type pubSummary struct {
	Messages, Bytes int64
	Empty           int64 `json:"empty_skipped"`
	MaybeDuplicate  int64 `json:"maybe_twice"`
	Seconds         float64
	Nodes           map[string]int64
}

type topicRow struct {
	Topic          string
	Channels       []string
	Backlog, Nodes int64
	Messages       int64 `json:"message_count"`
}

type statRow struct {
	Channel string
	Depth   int64
	In      float64 `json:"ingress_per_second"`
}

type nodeRow struct {
	Health string
	HTTP   string `json:"http_address"`
	Depth  int64
}
