package admin

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/nsqmesh/nsqmesh/admin/internal/login"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// Some routes learn only from the body which rights they need, and decoding can take a hundred times its size. So the
// limits on a body depend on the rights that its sender is already known to have.

const (
	// maxActionBytes limits a body that may hold a message to publish, or comes from a manager of the
	// whole mesh.
	maxActionBytes = 8 << 20

	// maxSmallBody limits any other body.
	maxSmallBody = 512 << 10

	// maxJSONValues limits the elements in the body of a sender who may not manage the whole mesh.
	maxJSONValues = 20_000
)

// maxBodyBytes returns the size of the largest body that the user may send where that can hold a message.
func (u *User) maxBodyBytes() int64 {
	if u.May(access.Need{Rights: access.Publish, SomeTopic: true}) || u.managesAll() {
		return maxActionBytes
	}
	if u.needsLogin() {
		return login.MaxBody
	}
	return maxSmallBody
}

// needsLogin reports whether the user is anonymous, and may therefore see nothing.
func (u *User) needsLogin() bool {
	return u.Name == "" && !u.May(access.Need{Rights: access.View, SomeTopic: true})
}

func (u *User) managesAll() bool { return u.May(access.Need{Rights: access.Manage}) }

// limitForm limits the body of a request for a page. A form encodes a message less compactly than JSON does.
func limitForm(req *http.Request, u *User) {
	if !u.needsLogin() {
		req.Body = http.MaxBytesReader(nil, req.Body, 2*u.maxBodyBytes())
		return
	}
	// A parsed query can take twenty times its size, and must not be held while a stranger delays the body.
	body, err := io.ReadAll(http.MaxBytesReader(nil, req.Body, login.MaxBody))
	if err != nil { // net/http will still wait for the rest
		body, req.URL.RawQuery = nil, ""
	}
	req.Body = io.NopCloser(bytes.NewReader(body))
}

// jsonBody returns a decoder for the body of a request, within the limits of its sender. Unless she manages the whole
// mesh, it has at most maxBytes.
func jsonBody(req *http.Request, maxBytes int64) *json.Decoder {
	if u := UserOf(req.Context()); u.managesAll() {
		return json.NewDecoder(http.MaxBytesReader(nil, req.Body, maxActionBytes))
	}
	return json.NewDecoder(&valueLimiter{in: http.MaxBytesReader(nil, req.Body, maxBytes)})
}

var errTooManyValues = fmt.Errorf("more than %d values need the right to manage the whole mesh", maxJSONValues)

// invalidJSON returns the answer to a body that could not be decoded.
func invalidJSON(err error) error {
	return &apiError{http.StatusBadRequest, "INVALID_JSON: " + err.Error()}
}

// exceedsLimit reports whether a decoder of jsonBody has failed at one of its limits.
func exceedsLimit(err error) bool {
	_, tooLarge := errors.AsType[*http.MaxBytesError](err)
	return tooLarge || errors.Is(err, errTooManyValues)
}

// valueLimiter passes JSON text on until that has had maxJSONValues values. A decoder reads a whole value before it allocates
// its parts, so it fails in time.
type valueLimiter struct {
	in io.Reader

	// values counts the elements of arrays and objects so far.
	values int

	// inString is set between the quotes of a string, where commas and brackets do not count.
	inString bool

	// escaped is set after a backslash in a string.
	escaped bool
}

// Read implements io.Reader.
func (l *valueLimiter) Read(p []byte) (int, error) {
	n, err := l.in.Read(p)
	for _, c := range p[:n] {
		switch {
		case l.escaped:
			l.escaped = false
		case c == '"':
			l.inString = !l.inString
		case l.inString:
			l.escaped = c == '\\'
		case c == ',', c == '[', c == '{': // one of them comes before each element
			l.values++
		}
	}
	if l.values > maxJSONValues {
		return 0, errTooManyValues
	}
	return n, err
}
