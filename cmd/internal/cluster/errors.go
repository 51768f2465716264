package cluster

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
)

const usualPorts = "(those of a node are 4151 for nsqd and 4161 for lookups, unless configured otherwise)"

// ErrStock is the error of a command that stock daemons cannot serve.
var ErrStock = errors.New("this address has no admin API, like stock NSQ: name a node of nsqmesh with --address")

// explainError words the error of a request for the user of a command.
func explainError(address string, r nodehttp.Request, err error) error {
	err = asRefusal(err)
	answer, refused := errors.AsType[refusal](err)
	switch {
	case err == nil || (refused && answer.explanation() != ""):
		return err
	case errors.Is(err, nodehttp.ErrPage):
		return cli.WrongUsage("%s serves pages for a browser, not the API that commands use %s", address, usualPorts)
	case strings.Contains(err.Error(), "malformed HTTP response"):
		return cli.WrongUsage("%s is not an HTTP port %s", address, usualPorts)
	case nodehttp.SaysExpired(err.Error()):
		return fmt.Errorf("%w (replace the files of that certificate or its CA: nodes read them within seconds)", err)
	case strings.Contains(err.Error(), "://"): // Go's own errors name the URL
		return explainCertificate(err)
	}
	base, wrong := BaseURL(address)
	if wrong != nil {
		return wrong
	}
	path, _, _ := strings.Cut(r.Target, "?")
	return fmt.Errorf("%s %s%s: %w", r.Method, base, path, explainCertificate(err))
}

// explainCertificate adds the remedy to an error about a node's certificate, and returns any other as it is.
func explainCertificate(err error) error {
	switch {
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return fmt.Errorf("%w (name its CA with --http-client-tls-root-ca-file, or use a --context that does)", err)
	case errors.As(err, new(x509.HostnameError)):
		return fmt.Errorf("%w (use a name that is in the certificate, also as the node's --broadcast-address)", err)
	}
	return err
}

func asRefusal(err error) error {
	if answer, ok := errors.AsType[*nodehttp.StatusError](err); ok {
		return refusal{answer}
	}
	return err
}

// refusal is an answer with an error status, as a command prints it.
type refusal struct{ answer *nodehttp.StatusError }

func (r refusal) Error() string {
	return cmp.Or(r.explanation(), fmt.Sprintf("%d %s", r.answer.Status, r.message()))
}

func (r refusal) Unwrap() error { return r.answer }

// Code implements backup.CodedError.
func (r refusal) Code() string {
	code, _, _ := strings.Cut(r.message(), ":")
	return code
}

func (r refusal) message() string {
	message := cmp.Or(strings.Join(r.answer.Reasons, "; "), r.answer.Message)
	if r.answer.Status == http.StatusUnauthorized {
		message += " (give a valid token with --token-file or $" + cli.EnvPrefix + "TOKEN)"
	}
	return message
}

// explanation returns the explanation after the error code of a 4xx response, as in "INVALID_FROM: must be ...", or "".
func (r refusal) explanation() string {
	code, why, _ := strings.Cut(r.message(), ": ")
	if r.answer.Status/100 != 4 || strings.Trim(code, "ABCDEFGHIJKLMNOPQRSTUVWXYZ_") != "" {
		return ""
	}
	return why
}

// Refused reports whether a node answered with an error, and its message.
func Refused(err error) (message string, refused bool) {
	if answer, ok := errors.AsType[*nodehttp.StatusError](err); ok {
		return refusal{answer}.message(), true
	}
	return "", false
}

// IsNotFound reports whether a node answered 404.
func IsNotFound(err error) bool { return nodehttp.Status(err) == http.StatusNotFound }

// IsForbidden reports whether a node answered that a token or a right is missing.
func IsForbidden(err error) bool { return nodehttp.Forbidden(err) }
