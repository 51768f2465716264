package sleep

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestForEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
		defer cancel()
		start := time.Now()
		if whole := For(ctx, time.Minute); !whole || time.Since(start) != time.Minute {
			t.Errorf("first minute: returned %v after %v, want true after 1m0s", whole, time.Since(start))
		}
		if whole := For(ctx, time.Minute); whole || time.Since(start) != 90*time.Second {
			t.Errorf("second minute: returned %v after %v, want false after 1m30s", whole, time.Since(start))
		}
	})
}
