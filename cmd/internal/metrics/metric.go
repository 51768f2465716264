package metrics

import (
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
)

// metric is one metric with the series of a scrape.
type metric struct {
	name, help string
	labels     []string
	kind       dto.MetricType
	series     []*dto.Metric
}

// scrape gathers the metrics of one request.
type scrape struct {
	metrics map[string]*metric // by name
	order   []*metric          // as first sent
}

func newScrape() *scrape { return &scrape{metrics: map[string]*metric{}} }

type number interface {
	~int | ~int64 | ~uint64 | ~float64
}

// gauge sends a gauge. labels are name, value pairs; a metric must always have the same label names.
func gauge[T number](s *scrape, name, help string, value T, labels ...string) {
	s.send(dto.MetricType_GAUGE, name, help, labels).Gauge = &dto.Gauge{Value: new(float64(value))}
}

// counter sends a counter. labels are as for gauge.
func counter[T number](s *scrape, name, help string, value T, labels ...string) {
	s.send(dto.MetricType_COUNTER, name, help, labels).Counter = &dto.Counter{Value: new(float64(value))}
}

// Histogram counts durations.
type Histogram struct {
	AtMost map[time.Duration]uint64 // how many took no longer than each bound
	Count  uint64
	Sum    time.Duration
}

// histogram sends a histogram in seconds. labels are as for gauge.
func histogram(s *scrape, name, help string, h Histogram, labels ...string) {
	value := &dto.Histogram{SampleCount: &h.Count, SampleSum: new(h.Sum.Seconds())}
	for _, bound := range slices.Sorted(maps.Keys(h.AtMost)) {
		value.Bucket = append(value.Bucket, &dto.Bucket{UpperBound: new(bound.Seconds()), CumulativeCount: new(h.AtMost[bound])})
	}
	s.send(dto.MetricType_HISTOGRAM, name, help, labels).Histogram = value
}

// send adds a series to a metric, and returns it for the caller to set the value. It replaces invalid UTF-8 in labels,
// which Prometheus rejects and a name such as the zone may contain.
func (s *scrape) send(kind dto.MetricType, name, help string, labels []string) *dto.Metric {
	m := s.metrics[name]
	if m == nil {
		m = &metric{name: "nsqmesh_" + name, help: help, kind: kind}
		for pair := range slices.Chunk(labels, 2) {
			m.labels = append(m.labels, pair[0])
		}
		s.metrics[name], s.order = m, append(s.order, m)
	}
	series := new(dto.Metric)
	for pair := range slices.Chunk(labels, 2) {
		series.Label = append(series.Label, &dto.LabelPair{Name: &pair[0], Value: new(strings.ToValidUTF8(pair[1], "?"))})
	}
	slices.SortFunc(series.Label, func(a, b *dto.LabelPair) int { return strings.Compare(*a.Name, *b.Name) })
	m.series = append(m.series, series)
	return series
}

func (s *scrape) write(w io.Writer) error {
	for _, name := range slices.Sorted(maps.Keys(s.metrics)) {
		m := s.metrics[name]
		if _, err := expfmt.MetricFamilyToText(w, &dto.MetricFamily{Name: &m.name, Help: &m.help, Type: &m.kind, Metric: m.series}); err != nil {
			return err
		}
	}
	return nil
}

func oneIf(b bool) int {
	if b {
		return 1
	}
	return 0
}
