package message

// Repeat says whether dedupe or unique has left a published message out as a duplicate. A successful publish
// stores it in each message of the caller's batch, so no layer needs a further result. It is sent
// as a number, so the values must not change.
type Repeat uint8

const (
	NoRepeat  Repeat = iota // it is stored
	SameBody                // left out: an equal message is stored, or unique has one with its id
	OtherBody               // left out: a message with its id, but another body, is stored
)

// Repeats tells a publisher which messages dedupe has left out, with one digit for each: "010" means the second of
// three. It returns "" if none was a duplicate.
func Repeats(batch []Message) string {
	leftOut := false
	for i := range batch {
		leftOut = leftOut || batch[i].Repeat() != NoRepeat
	}
	if !leftOut {
		return ""
	}
	digits := make([]byte, len(batch))
	for i := range batch {
		digits[i] = '0' + byte(batch[i].Repeat())
	}
	return string(digits)
}

// SetRepeats marks the messages of a batch that dedupe has left out as duplicates. digits is a
// result of Repeats, with one digit for each message.
func SetRepeats(batch []Message, digits string) {
	for i := range min(len(batch), len(digits)) {
		batch[i].SetRepeat(min(Repeat(digits[i]-'0'), OtherBody))
	}
}
