// Package process has the usual go_... and process_... metrics. Only the program imports it, not cmd/server: they describe the whole
// process, and Prometheus's client library puts /debug/vars on http.DefaultServeMux when it is imported.
package process

import (
	"io"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/common/expfmt"
)

var registry = sync.OnceValue(func() *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return r
})

// WriteMetrics writes the metrics in Prometheus's text format.
func WriteMetrics(w io.Writer) error {
	families, err := registry().Gather()
	if err != nil {
		return err
	}
	for _, f := range families {
		if _, err := expfmt.MetricFamilyToText(w, f); err != nil {
			return err
		}
	}
	return nil
}
