package backup

import (
	"errors"
	"fmt"
	"testing"
)

type refusal string

func (r refusal) Error() string { return "refused" }
func (r refusal) Code() string  { return string(r) }

func TestOnlyTheCodeOfAnAnswerSaysThatNothingWasStored(t *testing.T) {
	for err, want := range map[error]bool{
		fmt.Errorf("node a: %w", refusal(NotStored)):            false,
		refusal("NO_QUORUM"):                                    true,
		errors.New("POST /restore?channel=NOT_STORED: timeout"): true,
	} {
		if got := mayBeStored(err); got != want {
			t.Errorf("mayBeStored(%v) = %v", err, got)
		}
	}
}
