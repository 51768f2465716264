package cli

import (
	"bytes"
	"errors"
)

// nonTextFormats lists the magic bytes of files that are easily mistaken for UTF-8 text.
var nonTextFormats = []struct{ magic, what string }{
	{"\xff\xfe", "it is UTF-16 text: save it as UTF-8"},
	{"\xfe\xff", "it is UTF-16 text: save it as UTF-8"},
	{"\x1f\x8b", "it is compressed with gzip: decompress it first"},
	{"\x28\xb5\x2f\xfd", "it is compressed with zstd: decompress it first"},
	{"\xfd7zXZ", "it is compressed with xz: decompress it first"},
	{"BZh91AY&SY", "it is compressed with bzip2: decompress it first"},
	{"PK\x03\x04", "it is a zip archive or an office document: extract its text first"},
	{"%PDF-", "it is a PDF document: extract its text first"},
}

const byteOrderMark = "\xef\xbb\xbf"

// TextStart checks the first bytes of input that should be lines of UTF-8 text. It returns the length of the byte-order mark, if
// any, or an error that names the actual format.
func TextStart(head []byte) (skip int, err error) {
	for _, f := range nonTextFormats {
		if bytes.HasPrefix(head, []byte(f.magic)) {
			return 0, errors.New(f.what)
		}
	}
	if bytes.IndexByte(head, 0) >= 0 {
		return 0, errors.New("it contains zero bytes, so it is binary or UTF-16")
	}
	if text := bytes.TrimRight(head, "\r"); bytes.IndexByte(text, '\r') >= 0 && bytes.IndexByte(head, '\n') < 0 {
		return 0, errors.New("its lines end in a carriage return alone: end them in a newline")
	}
	if bytes.HasPrefix(head, []byte(byteOrderMark)) {
		skip = len(byteOrderMark)
	}
	return skip, nil
}
