package cli

import (
	"bytes"
	"testing"
	"time"
)

func TestTable(t *testing.T) {
	tab := &Table{Head: []string{"NAME", " COUNT", "STATE"}}
	tab.Add("a", 1234567, "")
	tab.Add("längste", int64(-12), Paint(true).Good("ok"))
	var b bytes.Buffer
	if n := tab.Print(&b, false); n != 3 {
		t.Errorf("got %d lines, want 3", n)
	}
	want := "NAME         COUNT  STATE\na        1,234,567\nlängste        -12  \x1b[32mok\x1b[0m\n"
	if b.String() != want {
		t.Errorf("got %q, want %q", b.String(), want)
	}
}

func TestNumberFormats(t *testing.T) {
	for n, want := range map[int64]string{0: "0", 999: "999", 1000: "1,000", 1234567: "1,234,567", -1000: "-1,000"} {
		if got := Grouped(n); got != want {
			t.Errorf("%d: got %s, want %s", n, got, want)
		}
	}
	for n, want := range map[int64]string{0: "0 B", 1023: "1023 B", 1536: "1.5 KiB", 5 << 20: "5.0 MiB", 3 << 30: "3.0 GiB", 2 << 40: "2.0 TiB"} {
		if got := ByteSize(n); got != want {
			t.Errorf("%d: got %s, want %s", n, got, want)
		}
	}
	if Plural(1, "row") != "1 row" || Plural(0, "row") != "0 rows" || PerSecond(5, 0) != 0 {
		t.Error("Plural or PerSecond is wrong for 0 or 1")
	}
}

func TestPercentile(t *testing.T) {
	var all []time.Duration
	for i := range 250 {
		all = append(all, time.Duration(i+1))
	}
	if p := Percentile(all, 99); p != 248 {
		t.Errorf("99th: got %d, want 248", p)
	}
	if p := Percentile(all, 100); p != 250 {
		t.Errorf("100th: got %d, want 250", p)
	}
	if p := Percentile(all[:1], 95); p != 1 {
		t.Errorf("95th of one value: got %d, want 1", p)
	}
}
