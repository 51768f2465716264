package admin

import (
	"errors"
	"fmt"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
)

func TestCauseHasWordsAndNoCode(t *testing.T) {
	for want, err := range map[string]error{
		"the message has no body":                                   errInvalidBody,
		"the due time must not be in the past":                      errInvalidDue,
		"no live node has the topic":                                errTopicOnNoNode,
		"the node is not draining":                                  &nodehttp.StatusError{Status: 409, Message: "NOT_DRAINING"},
		"it is too late":                                            &nodehttp.StatusError{Status: 400, Message: "INVALID_DEFER", Reason: "it is too late"},
		"n1: MY_TOPIC is full":                                      fmt.Errorf("n1: %w", &nodehttp.StatusError{Status: 429, Message: "QUEUE_FULL: MY_TOPIC is full"}),
		"of a later release":                                        &nodehttp.StatusError{Status: 400, Message: "OF_A_LATER_RELEASE"},
		"answered 502 Bad Gateway":                                  &nodehttp.StatusError{Status: 502, Message: "Bad Gateway"},
		"CI_BOT: the user exists":                                   errors.New("CI_BOT: the user exists"),
		"the messages are in that topic already, so choose another": errMoveToItself,
	} {
		if got := Cause(err); got != want {
			t.Errorf("%v becomes %q, want %q", err, got, want)
		}
	}
}
