package chart

import (
	"encoding/xml"
	"errors"
	"io"
	"math"
	"slices"
	"strings"
	"testing"
	"time"
)

var (
	nan = math.NaN()
	end = time.Date(2026, 1, 2, 14, 0, 0, 0, time.Local)
)

func TestUnitFormatting(t *testing.T) {
	for name, c := range map[string]struct {
		unit        Unit
		value       float64
		text, short string
	}{
		"nothing":                        {Count, 0, "0", "0"},
		"a count has its digits grouped": {Count, 1234567, "1,234,567", "1.23M"},
		"a count below a thousand":       {Count, 999, "999", "999"},
		"a negative count":               {Count, -1200, "-1,200", "-1.2k"},
		"an unknown value":               {Count, nan, None, None},
		"a slow rate":                    {Rate, 0.25, "0.25/s", "0.25"},
		"a rate that rounds up":          {Rate, 9.996, "10/s", "10"},
		"a rate with a fraction":         {Rate, 12.34, "12.3/s", "12.3"},
		"a fast rate":                    {Rate, 1234.5, "1,235/s", "1.23k"},
		"a tiny rate":                    {Rate, 0.001, "<0.01/s", "0"},
		"a slow fall":                    {Rate, -5.25, "-5.25/s", "-5.25"},
		"a fast fall":                    {Rate, -1234.6, "-1,235/s", "-1.23k"},
		"bytes":                          {Bytes, 512, "512 B", "512 B"},
		"mebibytes":                      {Bytes, 83.4 * (1 << 20), "83.4 MiB", "83.4 MiB"},
		"microseconds":                   {Duration, 1500, "1.5 µs", "1.5 µs"},
		"milliseconds":                   {Duration, 14.3e6, "14.3 ms", "14.3 ms"},
		"days":                           {Duration, 3 * 86400e9, "3 d", "3 d"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := c.unit.Text(c.value); got != c.text {
				t.Errorf("Text is %q, want %q", got, c.text)
			}
			if got := c.unit.Short(c.value); got != c.short {
				t.Errorf("Short is %q, want %q", got, c.short)
			}
		})
	}
}

func TestAxisTopIsRoundAndAboveAllValues(t *testing.T) {
	for name, c := range map[string]struct {
		unit    Unit
		highest float64
		want    float64
	}{
		"nothing":                   {Count, 0, 4},
		"nothing known":             {Rate, nan, 4},
		"one message":               {Count, 1, 4},
		"thousands":                 {Count, 1390, 1600},
		"exactly round":             {Count, 4000, 4000},
		"a slow rate":               {Rate, 0.6, 0.6},
		"whole hundredths":          {Rate, 0.06, 0.08},
		"bytes go by powers of two": {Bytes, 3.5 * (1 << 20), 4 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			got := axisTop(c.highest, c.unit)
			if math.Abs(got-c.want) > c.want*1e-9 {
				t.Errorf("top is %v, want %v", got, c.want)
			}
		})
	}
	for v := 0.001; v < 1e12; v *= 1.7 {
		if got := axisTop(v, Rate); got < v*0.9999 || got > max(2.1*v, 0.04) {
			t.Errorf("an axis to %v for %v is too high or too low", got, v)
		}
	}
}

func TestLineHasGapsAtUnknownValues(t *testing.T) {
	b := box{width: 100, height: 10, top: 10}
	if got, _ := b.paths([]float64{0, 10, nan, 10, 10, 10}); got != "M0 10L20 0M60 0L100 0" {
		t.Errorf("line is %q", got)
	}
	if _, got := b.paths([]float64{nan, 5, 5}); got != "M50 5L100 5L100 10L50 10Z" {
		t.Errorf("area is %q", got)
	}
}

func TestGraphShowsEveryValue(t *testing.T) {
	g := Graph{Title: `Rates of "a<b"`, Unit: Rate, Step: 10 * time.Second, End: end, Series: []Series{
		{Name: "in", Values: []float64{1, 2, 3.5}}, {Name: "out", Values: []float64{nan, 4}}}}
	html := string(g.HTML())
	wellFormed(t, html)
	for _, want := range []string{
		"Rates of &#34;a&lt;b&#34;", `<b class="s1">3.5/s</b> <b class="s2">4/s</b>`, "<span>13:59:50</span>",
		`<b class="s2">–</b>`, "<li>13:59</li>", "in now 3.5/s, highest 3.5/s",
	} {
		if !strings.Contains(html, want) {
			t.Errorf("the graph does not have %q:\n%s", want, html)
		}
	}
	if strings.Contains(html, "style=") || strings.Contains(html, "<script") {
		t.Error("the graph has inline styles or scripts, which a strict CSP forbids")
	}
}

func TestGraphStartsAtFirstKnownValue(t *testing.T) {
	values := make([]float64, 360)
	for i := range values {
		values[i] = nan
	}
	for name, c := range map[string]struct {
		known int
		want  string
	}{
		"five minutes at the least": {3, "<li>13:55</li>"},
		"all that is known":         {180, "<li>13:30</li>"},
	} {
		t.Run(name, func(t *testing.T) {
			young := slices.Clone(values)
			for i := range c.known {
				young[len(young)-1-i] = 7
			}
			g := Graph{Title: "Depth", Step: 10 * time.Second, End: end, Series: []Series{{Name: "depth", Values: young}, {Name: "in flight", Values: values}}}
			if html := string(g.HTML()); !strings.Contains(html, c.want) {
				t.Errorf("the axis does not begin with %s", c.want)
			}
			if len(young) != len(values) {
				t.Error("the values of the caller were changed")
			}
		})
	}
}

func TestChartsWithoutData(t *testing.T) {
	if html := string(Graph{Title: "Depth"}.HTML()); !strings.Contains(html, "No data yet") {
		t.Errorf("an empty graph reads %s", html)
	}
	if html := string(Spark([]float64{nan, nan}, Count)); strings.Contains(html, "svg") {
		t.Errorf("a sparkline without values is %s", html)
	}
}

func TestSparkline(t *testing.T) {
	html := string(Spark([]float64{0, 40, 12}, Rate))
	wellFormed(t, html)
	if !strings.Contains(html, `aria-label="now 12/s, highest 40/s"`) {
		t.Errorf("the sparkline does not say what it shows: %s", html)
	}
}

func wellFormed(t *testing.T, html string) {
	t.Helper()
	d := xml.NewDecoder(strings.NewReader(html))
	for {
		if _, err := d.Token(); errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			t.Fatalf("not well formed: %v in %s", err, html)
		}
	}
}

func BenchmarkGraph(b *testing.B) {
	values := make([]float64, 360)
	for i := range values {
		values[i] = float64(i * i % 97)
	}
	g := Graph{Title: "Depth", Step: 10 * time.Second, End: end, Series: []Series{{Name: "depth", Values: values}, {Name: "in flight", Values: values}}}
	b.ReportAllocs()
	for b.Loop() {
		_ = g.HTML()
	}
}

func BenchmarkSpark(b *testing.B) {
	values := make([]float64, 360)
	for i := range values {
		values[i] = float64(i * i % 97)
	}
	b.ReportAllocs()
	for b.Loop() {
		_ = Spark(values, Count)
	}
}

func TestGraphMarksEventsAndGaps(t *testing.T) {
	values := make([]float64, 361)
	g := Graph{Title: "Depth", Step: 10 * time.Second, End: end, Series: []Series{{Name: "depth", Values: values}}, Marks: []Mark{
		{At: end.Add(-30 * time.Minute), Text: "n2 died"}, {At: end.Add(-2 * time.Hour), Text: "long ago"},
		{At: end.Add(-15 * time.Minute), Until: end, Text: "without <n2>"}, {At: end.Add(-3 * time.Hour), Until: end.Add(-2 * time.Hour), Text: "over"},
	}}
	html := string(g.HTML())
	wellFormed(t, html)
	for want, n := range map[string]int{
		`<path class="event" d="M360 0V160"/>`: 1, `class="event"`: 1, `<path class="gap" d="M540 0H720V160H540Z"/>`: 1, `class="gap"`: 1,
		"<em>n2 died</em>": 1, "long ago": 0, "over<": 0, "<li>13:30</li>": 1,
	} {
		if got := strings.Count(html, want); got != n {
			t.Errorf("%d times %s, want %d", got, want, n)
		}
	}
	if !strings.Contains(html, "<em>without &lt;n2&gt;</em>") {
		t.Error("the gap is not named")
	}
}
