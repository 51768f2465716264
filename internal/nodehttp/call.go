package nodehttp

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
)

// maxAnswer limits the size of a node's response, in bytes.
const maxAnswer = 256 << 20

// Raw is an answer that is not decoded.
type Raw struct {
	Header http.Header
	Body   []byte
}

// ErrPage means that the admin pages have answered, which have some of the paths of the APIs.
var ErrPage = errors.New("the answer is a page")

// Call sends a request and reads its answer as Read does.
func (p Port) Call(ctx context.Context, r Request, into any) error {
	resp, err := p.Send(ctx, r)
	if err != nil {
		return err
	}
	return Read(resp, into)
}

// streamed is an answer that decodes itself while it arrives, and so needs no limit on its size.
type streamed interface{ ReadStream(io.Reader) error }

// Read decodes the JSON of a response into into, and closes it. A *string or *Raw gets the body as it is, and nil ignores it. Any
// status but 200 is a *StatusError.
func Read(resp *http.Response, into any) error {
	defer resp.Body.Close()
	if strings.HasPrefix(resp.Header.Get("Content-Type"), "text/html") && resp.Header.Get("Content-Security-Policy") != "" {
		return ErrPage
	}
	if answer, ok := into.(streamed); ok && resp.StatusCode == http.StatusOK {
		if err := answer.ReadStream(resp.Body); err != nil {
			return fmt.Errorf("decode answer: %w", err)
		}
		_, _ = io.CopyN(io.Discard, resp.Body, bytes.MinRead) // a connection is used again only after the end of the body
		return nil
	}
	var body bytes.Buffer
	body.Grow(int(max(min(resp.ContentLength, maxAnswer), 0)) + bytes.MinRead)
	_, err := body.ReadFrom(io.LimitReader(resp.Body, maxAnswer+1))
	switch {
	case err != nil:
		return fmt.Errorf("read answer: %w", err)
	case body.Len() > maxAnswer:
		return fmt.Errorf("read answer: it has more than %d MiB", maxAnswer>>20)
	case resp.StatusCode != http.StatusOK:
		return parseStatusError(resp.StatusCode, body.Bytes())
	}
	switch into := into.(type) {
	case nil:
	case *string:
		*into = body.String()
	case *Raw:
		*into = Raw{resp.Header, body.Bytes()}
	default:
		if err := json.Unmarshal(body.Bytes(), into); err != nil {
			return fmt.Errorf("decode answer: %w", err)
		}
	}
	return nil
}

// StatusError is a response with a status other than 200.
type StatusError struct {
	Status  int    `json:"-"`
	Message string `json:"message"`

	// Reason gives the cause where Message is a bare code that stock clients compare.
	Reason string `json:"reason,omitempty"`

	// Reasons names the missing rights of a refusal, or says why a health check fails.
	Reasons []string `json:"reasons,omitempty"`

	// HTTPSPort is the port to ask instead if the node requires TLS, and otherwise 0.
	HTTPSPort int `json:"https_port,omitempty"`
}

func parseStatusError(status int, body []byte) *StatusError {
	e := &StatusError{Status: status}
	_ = json.Unmarshal(body, e) // the body may not be JSON
	e.Message = cmp.Or(e.Message, http.StatusText(status))
	return e
}

func (e *StatusError) Error() string { return fmt.Sprintf("answered %d %s", e.Status, e.Text()) }

// Text returns the message with its reasons.
func (e *StatusError) Text() string {
	if why := cmp.Or(e.Reason, strings.Join(e.Reasons, "; ")); why != "" {
		return e.Message + ": " + why
	}
	return e.Message
}

// Status returns the status of a *StatusError, and 0 for any other error.
func Status(err error) int {
	if e, ok := errors.AsType[*StatusError](err); ok {
		return e.Status
	}
	return 0
}

// Forbidden reports whether a node answered that a token or a right is missing.
func Forbidden(err error) bool {
	return Status(err) == http.StatusUnauthorized || Status(err) == http.StatusForbidden
}
