package nsqd

import (
	"errors"
	"fmt"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// A code is the first word of an error frame, by which clients tell errors apart. After any code but E_FIN_FAILED, E_REQ_FAILED and
// E_TOUCH_FAILED the connection ends: some clients match answers to publishes by that.
type code string

const (
	badBody        code = "E_BAD_BODY"
	badChannel     code = "E_BAD_CHANNEL"
	badMessage     code = "E_BAD_MESSAGE"
	badProtocol    code = "E_BAD_PROTOCOL"
	badTopic       code = "E_BAD_TOPIC"
	invalid        code = "E_INVALID"
	authDisabled   code = "E_AUTH_DISABLED"
	authError      code = "E_AUTH_ERROR"
	authFailed     code = "E_AUTH_FAILED"
	authFirst      code = "E_AUTH_FIRST"
	unauthorized   code = "E_UNAUTHORIZED"
	identifyFailed code = "E_IDENTIFY_FAILED"
	subFailed      code = "E_SUB_FAILED"
	pubFailed      code = "E_PUB_FAILED"
	mpubFailed     code = "E_MPUB_FAILED"
	dpubFailed     code = "E_DPUB_FAILED"
	cancelFailed   code = "E_CANCEL_FAILED"
	finFailed      code = "E_FIN_FAILED"
	reqFailed      code = "E_REQ_FAILED"
	touchFailed    code = "E_TOUCH_FAILED"
)

// A failure is an error that is sent to the client before its connection ends.
type failure struct {
	code code

	// text follows the code in the error frame.
	text string

	// err is the cause, for the log and for errors.Is. It may be nil.
	err error

	// publish is what Server.Refused is told if the failure refuses a publish, and otherwise nil.
	publish *refusedPublish

	// wanted is the channel of a consumer that the failure locks out. It is zero for other failures.
	wanted api.QueueName

	// answered is set if the failure has been reported and its frame is among the queued answers, so
	// that the end of the connection does neither again.
	answered bool
}

func fail(c code, format string, args ...any) *failure {
	return &failure{code: c, text: fmt.Sprintf(format, args...)}
}

// Error returns the text of the error frame.
func (f *failure) Error() string {
	if f.text == "" {
		return string(f.code)
	}
	return string(f.code) + " " + f.text
}

func (f *failure) Unwrap() error { return f.err }

// isAccessDenial reports whether authentication or authorization has failed. The Authorizer logs those failures,
// rate-limited.
func (f *failure) isAccessDenial() bool {
	return f.code == authFirst || f.code == authFailed || f.code == unauthorized
}

// because adds the cause for the log.
func (f *failure) because(err error) *failure {
	f.err = err
	return f
}

var (
	errLineTooLong   = errors.New("command line too long")
	errOtherProtocol = errors.New("a PROXY header, or the protocol of another port")
	errClosed        = errors.New("connection is closed")
)

// readFailure returns the failure for an error while reading a part of a command. If the error comes from an earlier command, which was
// executed before waiting for input, it stays as it is.
func readFailure(err error, c code, format string, args ...any) error {
	if before, ok := errors.AsType[*failure](err); ok {
		return before
	}
	return fail(c, format, args...).because(err)
}

// invalidTopic returns the failure for a bad topic name. For MPUB it repeats the code, as a stock nsqd does: clients may rely on that.
func invalidTopic(verb, name string) error {
	f := fail(badTopic, "%s topic name %q is not valid", verb, name)
	if verb == "MPUB" {
		f.text = string(badTopic) + " " + f.text
	}
	return f
}
