package client

import (
	"log"
	"log/slog"
	"strings"
	"testing"

	"github.com/nsqio/go-nsq"
)

func TestLoggerOfTheConfigGetsRecordsUntilAnotherIsSet(t *testing.T) {
	var records, lines strings.Builder
	config := nsq.NewConfig()
	config.Logger = slog.New(slog.NewJSONHandler(&records, &slog.HandlerOptions{Level: slog.LevelWarn}))
	c, err := NewConsumer("t", "c", config)
	if err != nil {
		t.Fatal(err)
	}
	c.log().Info("below the handler's level")
	c.log().Warn("first", "node", "n1")
	c.SetLogger(log.New(&lines, "", 0), nsq.LogLevelInfo)
	c.log().Warn("second", "node", "n2")
	if got := records.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, `"msg":"first","topic":"t","channel":"c","node":"n1"`) {
		t.Errorf("the configured logger got %q", got)
	}
	if got, want := lines.String(), "WRN  second topic=t channel=c node=n2\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}

	config.Logger = nil
	if c, _ = NewConsumer("t", "c", config); c.log().Enabled(t.Context(), slog.LevelError) {
		t.Error("a consumer without a logger logs")
	}
}
