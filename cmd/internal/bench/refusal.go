package bench

import (
	"errors"
	"fmt"
	"strings"
)

// refusalAdvice maps parts of error texts to advice. The first match wins.
var refusalAdvice = []struct{ words, advice string }{
	{"TLS required", "bench does not support TLS; measure a server without --tls-required"},
	{"RDY count", "use a lower --rdy, or raise the server's --max-rdy-count"},
	{"exceeds limit", "use fewer --conns, or raise the server's --max-channel-consumers"},
	{"message too big", "use a lower --size, or raise the server's --max-msg-size"},
	{"body too big", "use a lower --batch or --size, or raise the server's --max-body-size"},
	{"message count", "use a lower --batch, or raise the server's --max-body-size"},
	{"E_BAD_TOPIC", "use another --topic: up to 64 letters, digits, dots, underscores and dashes"},
	{"E_BAD_CHANNEL", "use another --channel: up to 64 letters, digits, dots, underscores and dashes"},
	{"E_AUTH", "give a valid token with --token-file"},
	{"E_UNAUTHORIZED", "use a token that may publish to and consume --topic"},
	{"E_SUB_FAILED", "the topic or channel is being deleted; wait a moment or use another --topic"},
	{"PUB_FAILED", "the server cannot store messages; check its log, its disk and its /ping"},
	{"E_FIN_FAILED", "the message timed out and went to another consumer; use a lower --rdy, or raise the server's --msg-timeout"},
}

// explainRefusal turns an error frame into an error, with advice if there is any.
func explainRefusal(text string) error {
	for _, a := range refusalAdvice {
		if strings.Contains(text, a.words) {
			return fmt.Errorf("the server answered %s: %s", text, a.advice)
		}
	}
	return errors.New("the server answered " + text)
}
