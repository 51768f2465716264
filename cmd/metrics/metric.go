package metrics

import "github.com/prometheus/client_golang/prometheus"

// metric describes one metric.
type metric struct {
	name, help string
	labels     []string
	kind       prometheus.ValueType
	desc       *prometheus.Desc
}

// scrape sends the metrics of one request to Prometheus.
type scrape struct {
	out     chan<- prometheus.Metric
	metrics map[string]*metric // sent so far, by name
}

type number interface {
	~int | ~int64 | ~uint64 | ~float64
}

// gauge sends a gauge. labels are name, value pairs; a metric must always have the same label names.
func gauge[T number](s *scrape, name, help string, value T, labels ...string) {
	s.send(prometheus.GaugeValue, name, help, float64(value), labels)
}

// counter sends a counter. labels are as for gauge.
func counter[T number](s *scrape, name, help string, value T, labels ...string) {
	s.send(prometheus.CounterValue, name, help, float64(value), labels)
}

func (s *scrape) send(kind prometheus.ValueType, name, help string, value float64, labels []string) {
	var names, values []string
	for i := 0; i < len(labels); i += 2 {
		names, values = append(names, labels[i]), append(values, labels[i+1])
	}
	m := s.metrics[name]
	if m == nil {
		m = &metric{"nsqmesh_" + name, help, names, kind, prometheus.NewDesc("nsqmesh_"+name, help, names, nil)}
		s.metrics[name] = m
	}
	s.out <- prometheus.MustNewConstMetric(m.desc, kind, value, values...)
}

func oneIf(b bool) int {
	if b {
		return 1
	}
	return 0
}
