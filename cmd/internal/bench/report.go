package bench

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

// benchResult holds one measurement, as --output=json prints it and --compare reads it.
type benchResult struct {
	Scenario    string             `json:"scenario"`
	Server      string             `json:"server"`
	Interrupted bool               `json:"interrupted"`
	Settings    map[string]int     `json:"settings"`
	Figures     map[string]float64 `json:"figures"`
}

func newBenchResult(scenario string) *benchResult {
	return &benchResult{Scenario: scenario, Settings: map[string]int{}, Figures: map[string]float64{}}
}

// figure describes a measured quantity. Its name includes the unit and is the key in JSON.
type figure struct {
	name, label   string
	lowerIsBetter bool
	compare       bool // shown by --compare
}

// figures lists all figures in report order. Setting an unlisted one panics, which the tests of the scenarios catch.
var figures = []figure{
	{"messages", "messages", false, false},
	{"sent_messages", "sent messages", false, false},
	{"connections", "connections", false, false},
	{"topics", "topics", false, false},
	{"seconds", "seconds", false, false},
	{"messages_per_second", "messages/s", false, true},
	{"requests_per_second", "requests/s", false, true},
	{"server_cpu_us_per_message", "server CPU us/message", true, true},
	{"server_cpu_seconds", "server CPU seconds", true, false},
	{"latency_p50_us", "p50 latency us", true, true},
	{"latency_p99_us", "p99 latency us", true, true},
	{"latency_p999_us", "p99.9 latency us", true, true},
	{"latency_max_us", "max latency us", true, true},
	{"kb_per_connection", "KB/connection", true, true},
	{"idle_cpu_percent", "idle CPU percent", true, true},
	{"lookup_requests", "/lookup requests", false, false},
	{"lookup_requests_per_second", "/lookup requests/s", false, true},
	{"lookup_requests_per_server_cpu_second", "/lookup requests/server CPU s", false, true},
	{"topics_requests", "/topics requests", false, false},
	{"topics_requests_per_second", "/topics requests/s", false, true},
	{"topics_requests_per_server_cpu_second", "/topics requests/server CPU s", false, true},
	{"nodes_requests", "/nodes requests", false, false},
	{"nodes_requests_per_second", "/nodes requests/s", false, true},
	{"nodes_requests_per_server_cpu_second", "/nodes requests/server CPU s", false, true},
	{"server_rss_mb", "server memory MB", true, true},
}

// set records a figure, rounded to 3 decimals, or to 6 if it is below 1.
func (r *benchResult) set(name string, v float64) {
	if !slices.ContainsFunc(figures, func(f figure) bool { return f.name == name }) {
		panic("figure is not listed in figures: " + name)
	}
	digits := 3
	if v < 1 {
		digits = 6
	}
	rounded, _ := strconv.ParseFloat(strconv.FormatFloat(v, 'f', digits, 64), 64)
	r.Figures[name] = rounded
}

func (r *benchResult) print(w io.Writer) {
	fmt.Fprintf(w, "%s  %s  %s\n", r.Scenario, r.Server, r.settingsLine())
	for _, f := range figures {
		if v, ok := r.Figures[f.name]; ok {
			fmt.Fprintf(w, "  %14s  %s\n", formatFigure(v), f.label)
		}
	}
	if r.Interrupted {
		fmt.Fprintln(w, "  interrupted: the figures cover only the time until then")
	}
}

func (r *benchResult) settingsLine() string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(r.Settings)) {
		parts = append(parts, fmt.Sprintf("%s=%d", name, r.Settings[name]))
	}
	return strings.Join(parts, " ")
}

// formatFigure formats v with about four significant digits.
func formatFigure(v float64) string {
	switch {
	case v >= 1000 || v == float64(int64(v)):
		return cli.Grouped(int64(v + .5))
	case v >= 100:
		return strconv.FormatFloat(v, 'f', 1, 64)
	}
	return strconv.FormatFloat(v, 'f', 2, 64)
}
