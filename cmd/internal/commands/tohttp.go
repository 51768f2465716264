package commands

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/internal/safetext"
)

const toHTTPManual = `nsqmesh to-http sends the messages of a topic to HTTP servers and finishes each
when a server has answered 2xx (200 for GET). It takes the flags of nsq_to_http.

usage: nsqmesh to-http [options] --topic=TOPIC --post=URL

    nsqmesh to-http --topic=orders --post=http://127.0.0.1:8080/orders \
        --content-type=application/json
        the message is the body of the request

    nsqmesh to-http --topic=orders --post=http://a:8080/orders \
        --post=http://b:8080/orders --n=20
        to either of two servers, 20 requests at a time; one that fails is
        avoided for a while

    nsqmesh to-http --topic=clicks --get='http://127.0.0.1:8080/click?body=%s' \
        --sample=0.1
        a tenth of the messages, each substituted for %s

    nsqmesh to-http --topic=orders --post=https://example.com/orders \
        --header='Authorization: Bearer SECRET'

Each request has the headers Nsq-Message-Id, Nsq-Attempts (1 at first) and
Nsq-Timestamp (when the message was published, as in RFC 3339).

A 429 or 503 with Retry-After postpones the message for that time, from 1s to
15m, which uses up no attempt except at a stock nsqd. After 20 of these in a
row, one message is sent every 2s until one is accepted. If a server also
answers 503 to a message that can never succeed, use --postpone-status=429, so
that max-attempts ends its retries.

Any other message that no server accepts is requeued, and its channel shows the
status. The channel's max-attempts and retry-delay decide about retries. With
either, the other messages slow down only if the servers are down, or if the
policy retries for less than an hour and they fail 20 new messages in a row and
a retry. Without max-attempts a message is retried without limit;
--consumer-opt=max_attempts,5 rejects it after five attempts. A redirect that
would lose the message, such as 302 after a POST, is a failure.
`

func ToHTTP() cli.Command {
	return cli.ToolCommand("to-http", "send the messages of a topic to HTTP servers", toHTTPManual, func(f *cli.Flags) cli.Run {
		t := &toHTTPTool{
			source: newSource(f, "to_http", "nsq_to_http", serverTimeout), delivery: newDelivery(f),
			contentType: defaultContentType, handlers: 100, sample: 1, postponeStatus: defaultPostponeStatus,
		}
		f.Add(&t.posts, "post", "`url` to POST messages to; repeat for more")
		f.Add(&t.gets, "get", "`url` to GET, in which %s stands for the message; repeat for more")
		f.Add(&t.contentType, "content-type", "content `type` of POST requests")
		f.Add(&t.headers, "header", "`name: value` of a header of the requests; repeat for more")
		f.Add(&t.handlers, "n", "send this `number` of messages at the same time", cli.Positive)
		f.Add(&t.postponeStatus, "postpone-status",
			"`statuses` that postpone a message if they come with Retry-After, separated by commas; empty for none")
		f.Float64Var(&t.sample, "sample", t.sample, "send this `fraction` of the messages, 0 to 1, and finish the others")
		return t.run
	})
}

// serverTimeout is the default timeout of HTTP requests, both to the destinations and to nodes.
const serverTimeout = 20 * time.Second

const defaultContentType = "application/octet-stream"

type toHTTPTool struct {
	source      *source
	delivery    *delivery
	posts, gets []string
	contentType string
	headers     []string
	handlers    int
	sample      float64

	postponeStatus statusList
	postponements  postponements

	header http.Header
	client *cluster.Client
}

func (t *toHTTPTool) check() error {
	switch {
	case len(t.source.topics) != 1:
		return cli.WrongUsage("--topic is required, once")
	case len(t.posts) == 0 && len(t.gets) == 0:
		return cli.WrongUsage("--get or --post required")
	case len(t.posts) > 0 && len(t.gets) > 0:
		return cli.WrongUsage("use --get or --post not both")
	case len(t.gets) > 0 && t.contentType != defaultContentType:
		return cli.WrongUsage("--content-type only used with --post")
	case t.contentType == "":
		return cli.WrongUsage("--content-type requires a value when used")
	case !(t.sample >= 0 && t.sample <= 1): // also rejects NaN
		return cli.WrongUsage("--sample must be between 0.0 and 1.0")
	}
	for _, get := range t.gets {
		if strings.Count(get, "%s") != 1 {
			return cli.WrongUsage("invalid GET address %s - must hold %%s once", get)
		}
	}
	for _, address := range slices.Concat(t.posts, t.gets) {
		u, err := url.Parse(strings.Replace(address, "%s", "", 1))
		if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" {
			return cli.WrongUsage("%s is not an http:// or https:// address", address)
		}
	}
	return t.parseHeaders()
}

func (t *toHTTPTool) parseHeaders() error {
	t.header = http.Header{"User-Agent": {"nsqmesh_to_http/" + cli.ProductVersion()}}
	if len(t.posts) > 0 {
		t.header.Set("Content-Type", t.contentType)
	}
	for _, h := range t.headers {
		name, text, _ := strings.Cut(h, ":")
		name, text = strings.TrimSpace(name), strings.TrimSpace(text)
		if name == "" || text == "" {
			return cli.WrongUsage("--header %q: the format is 'name: value'", h)
		}
		t.header.Set(name, text)
	}
	return nil
}

func (t *toHTTPTool) run(ctx context.Context, words []string, std cli.Stdio) (err error) {
	if err := cmp.Or(t.source.read(words), t.check()); err != nil {
		return err
	}
	if t.client, err = t.source.cluster.API.Elsewhere(t.source.flags).Client(std); err != nil {
		return err
	}
	t.client.HTTP.Transport.(*http.Transport).MaxIdleConnsPerHost = t.handlers
	t.client.HTTP.CheckRedirect = keepsMessage
	if err := t.source.open(ctx, std); err != nil {
		return err
	}
	t.delivery.destinations = newDestinations(t.delivery.mode.Word, slices.Concat(t.posts, t.gets))
	return t.delivery.run(ctx, std, t.source, t.handlers, func(_ string, m *nsq.Message) {
		if t.sample < 1 && rand.Float64() >= t.sample {
			t.delivery.drop(m)
			return
		}
		postponed := t.delivery.deliver(m, m.Body, func(address string, _ []byte) error { return t.send(address, m) })
		if postponed && t.postponements.add(m.ID) {
			t.delivery.console.Say("message %s is postponed again and again, which uses up no attempt; "+
				"to let max-attempts give it up, leave its status out of --postpone-status=%s", m.ID[:], &t.postponeStatus)
		}
	})
}

const maxRedirects = 10

// keepsMessage allows only the redirects that take the message along. After any other, such as to a login page, a 200 would finish a
// message that nobody has received.
func keepsMessage(next *http.Request, earlier []*http.Request) error {
	first := earlier[0]
	keeps := next.Method == first.Method // 307 and 308 repeat a POST with its body
	if part, isGet := first.Context().Value(messagePart{}).(string); isGet {
		// Some servers pass the query on to their login page, to which they redirect with 302 or 303.
		status := next.Response.StatusCode
		hasMoved := status != http.StatusFound && status != http.StatusSeeOther
		isSamePage := path.Base("/"+next.URL.Path) == path.Base("/"+first.URL.Path)
		keeps = (hasMoved || isSamePage) && hasPart(next.URL.String(), part)
	}
	if !keeps || len(earlier) >= maxRedirects {
		return http.ErrUseLastResponse
	}
	return nil
}

// messagePart is the context key for the path segment or query parameter in which a GET carries its message.
type messagePart struct{}

// urlParts splits a URL into its path segments and query parameters.
func urlParts(address string) []string {
	address, _, _ = strings.Cut(address, "#")
	location, query, _ := strings.Cut(address, "?")
	return append(strings.Split(location, "/"), strings.Split(query, "&")...)
}

// hasPart reports whether a URL has a path segment or query parameter, however that is escaped.
func hasPart(address, part string) bool {
	return slices.ContainsFunc(urlParts(address), func(other string) bool { return unescape(other) == unescape(part) })
}

func unescape(part string) string {
	if plain, err := url.QueryUnescape(part); err == nil {
		return plain
	}
	return part
}

// newGet returns a request for a URL in which %s stands for the message.
func newGet(template string, body []byte) (*http.Request, error) {
	fill := func(text string) string { return strings.Replace(text, "%s", url.QueryEscape(string(body)), 1) }
	ctx := context.Background()
	for _, part := range urlParts(template) {
		if strings.Contains(part, "%s") {
			ctx = context.WithValue(ctx, messagePart{}, fill(part))
		}
	}
	return http.NewRequestWithContext(ctx, http.MethodGet, fill(template), nil)
}

func (t *toHTTPTool) newRequest(address string, body []byte) (*http.Request, error) {
	if len(t.gets) > 0 {
		return newGet(address, body)
	}
	return http.NewRequest(http.MethodPost, address, bytes.NewReader(body))
}

// withoutURL removes the URL from the error of a request. The error goes to the nodes, and the URL may hold a secret.
func withoutURL(err error) error {
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return fmt.Errorf("%s: %w", strings.ToUpper(failed.Op), failed.Err)
	}
	return err
}

// send sends a message in one request. It takes no context, so a stop waits for it to finish or time out.
func (t *toHTTPTool) send(address string, m *nsq.Message) error {
	req, err := t.newRequest(address, m.Body)
	if err != nil {
		return rejected{withoutURL(err)}
	}
	req.Header = t.header.Clone()
	req.Header.Set("Nsq-Message-Id", string(m.ID[:]))
	req.Header.Set("Nsq-Attempts", strconv.Itoa(int(m.Attempts)))
	req.Header.Set("Nsq-Timestamp", time.Unix(0, m.Timestamp).UTC().Format(time.RFC3339Nano))
	req.Host = cmp.Or(req.Header.Get("Host"), req.Host)
	resp, err := t.client.HTTP.Do(req)
	if err != nil {
		return withoutURL(err)
	}
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body) // so that the connection can be used again
	status := resp.StatusCode
	switch {
	case status == http.StatusOK, req.Method == http.MethodPost && status/100 == 2:
		return nil // errors in reading the body do not matter
	case err != nil:
		return err
	}
	return statusError(req.Method, resp, t.postponeStatus)
}

// statusError returns the error of an answer that is no delivery. Its type says who is at fault.
func statusError(method string, resp *http.Response, postponing statusList) error {
	err := fmt.Errorf("%s answers %s", method, safetext.Brief(resp.Status, 100))
	delay, hasDelay := retryAfter(resp.Header)
	switch status := resp.StatusCode; {
	case hasDelay && slices.Contains(postponing.statuses, status):
		return busy{err, delay}
	case status/100 == 3:
		to, _, _ := strings.Cut(resp.Header.Get("Location"), "?")
		return fmt.Errorf("%w: the redirect to %s is not followed", err, safetext.Brief(to, 100))
	case status == http.StatusRequestTimeout || status == http.StatusTooManyRequests:
		return err
	case status/100 == 4:
		return rejected{err}
	case status == http.StatusInternalServerError: // as for an exception in the application
		return crashed{err}
	}
	return err
}
