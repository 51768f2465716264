package admin

import (
	"cmp"
	"errors"
	"regexp"
	"strings"
)

// Programs compare the codes of errors, and some codes must stay bare for stock clients. A person gets words instead.

const nameRule = "has 1 to 64 letters, digits, dots, dashes and underscores, and #ephemeral at its end counts towards those"

// bareCodes has the words for the codes that may come without a reason.
var bareCodes = map[string]string{
	"INVALID_ACTION":       "there is no such action",
	"INVALID_TOPIC":        "the name of a topic " + nameRule,
	"INVALID_ARG_TOPIC":    "the name of a topic " + nameRule,
	"INVALID_TO":           "the name of a topic " + nameRule,
	"INVALID_CHANNEL":      "the name of a channel " + nameRule,
	"INVALID_ARG_CHANNEL":  "the name of a channel " + nameRule,
	"INVALID_PATTERN":      "a pattern is the name of a topic or TOPIC:CHANNEL, in which * matches any characters",
	"INVALID_NODE":         "the mesh has no such node, or the action cannot be limited to it",
	"INVALID_CLIENT":       "no connection is named",
	"INVALID_ID":           "the id of the message is missing or not valid",
	"INVALID_BODY":         "the message has no body",
	"INVALID_DEFER":        "the delay is longer than the node allows (--max-req-timeout)",
	"MSG_EMPTY":            "the message has no body",
	"MSG_TOO_BIG":          "the message is larger than the node allows (--max-msg-size)",
	"NOTHING_TO_DO":        "no node has the topic or channel",
	"NOT_FOUND":            "the node does not know this request, perhaps because its release is older",
	"TOPIC_NOT_FOUND":      "the topic does not exist",
	"CHANNEL_NOT_FOUND":    "the channel does not exist",
	"NODE_NOT_FOUND":       "the mesh has no such node",
	"POLICY_NOT_FOUND":     "the mesh has no policy for the pattern",
	"CONNECTION_NOT_FOUND": "the connection has already ended",
	"DRAINING":             "the node is draining",
	"NOT_DRAINING":         "the node is not draining",
	"EXITING":              "the node is stopping",
	"LEAVING":              "the node is leaving the mesh",
	"TLS_REQUIRED":         "the node requires TLS",
	"UNAUTHORIZED":         "the node requires a login",
	"FORBIDDEN":            "the node does not allow this",
	"INTERNAL_ERROR":       "the node has an internal error, which its log describes",
}

func wordsFor(code string) string {
	return cmp.Or(bareCodes[code], strings.ToLower(strings.ReplaceAll(code, "_", " ")))
}

// answeredCode matches the beginning of a nodehttp.StatusError.
var answeredCode = regexp.MustCompile(`answered \d{3} ([A-Z][A-Z_]+)\b(: )?`)

// InWords replaces each refusal of a node in a text by its reason or, if it has only a code, by the meaning of that.
func InWords(text string) string {
	return answeredCode.ReplaceAllStringFunc(text, func(match string) string {
		if strings.HasSuffix(match, ": ") {
			return ""
		}
		return wordsFor(answeredCode.FindStringSubmatch(match)[1])
	})
}

// Cause returns the text of an error for a person, without codes.
func Cause(err error) string {
	text := err.Error()
	if e, ok := errors.AsType[*apiError](err); ok {
		code, why, hasReason := strings.Cut(e.text, ": ")
		switch context, isWrapped := strings.CutSuffix(text, ": "+e.text); {
		case hasReason:
			text = strings.Replace(text, e.text, why, 1)
		case isWrapped: // the context is the reason
			text = context
		default:
			text = strings.Replace(text, code, wordsFor(code), 1)
		}
	}
	return InWords(text)
}
