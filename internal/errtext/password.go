package errtext

import (
	"strings"
	"unicode"

	"github.com/nsqmesh/nsqmesh/internal/safetext"
)

// mask stands for a password, as in url.URL.Redacted.
const mask = "xxxxx"

// WithoutPasswords masks the passwords of the URLs in a text: after a user's name, and in an argument such as
// password=. It also masks one that a cut has parted from its "@". The text never grows, so a limit still holds.
func WithoutPasswords(text string) string {
	return maskAfterEach(maskAfterEach(text, "=", passwordOfArgument), "://", passwordOfUser)
}

// maskAfterEach masks what find returns for the two sides of each separator. Its bounds are in the second side.
func maskAfterEach(text, separator string, find func(before, after string) (start, end int)) string {
	var masked strings.Builder
	copied := 0
	for at := 0; ; {
		before, after, found := strings.Cut(text[at:], separator)
		if !found {
			break
		}
		at = len(text) - len(after)
		if start, end := find(before, after); start < end {
			masked.WriteString(text[copied : at+start])
			masked.WriteString(mask[:min(end-start, len(mask))])
			at += end
			copied = at
		}
	}
	if copied == 0 {
		return text
	}
	return masked.String() + text[copied:]
}

// passwordOfUser finds the password in what follows a scheme. Errors quote URLs as people have typed them, so a name may
// have an "@", and a password any of "@/?#:".
func passwordOfUser(scheme, rest string) (start, end int) {
	url, _, _ := strings.Cut(rest, "://") // the next one of a list
	url = url[:endOfWord(url)]
	colon := strings.IndexAny(url, ":/?#[") // a bracket begins an IPv6 address
	if colon < 0 || url[colon] != ':' {
		return 0, 0
	}
	start = colon + 1
	password, host, hasHost := strings.Cut(url[start:], "@")
	afterDigits := strings.TrimLeft(password, "0123456789")
	mayBePort := afterDigits == "" || strings.ContainsAny(afterDigits[:1], "/?#,;:.')]}>")
	if !hasHost {
		kept, _, _ := strings.Cut(password, safetext.CutMark)
		if mayBePort || !isCutAt(rest[start+len(kept):]) {
			return 0, 0
		}
		return start, start + len(kept)
	}
	isWeb := strings.HasSuffix(scheme, "http") || strings.HasSuffix(scheme, "https")
	if mayBePort && (hasArgument(password) || (isWeb && beginsWithPortAndPath(password))) {
		return 0, 0 // the "@" is in the path or the query
	}
	return start, start + len(password) + restOfPassword(host)
}

// beginsWithPortAndPath reports whether a text is like 8080/users.
func beginsWithPortAndPath(text string) bool {
	path := strings.TrimLeft(text, "0123456789")
	return path != text && strings.HasPrefix(path, "/")
}

// restOfPassword returns how much of what follows the first "@" still belongs to the password, with that "@". A later
// one counts unless it begins a part of the path, is in an argument, or is beyond the quote that ends the URL.
func restOfPassword(host string) (n int) {
	for {
		part, _, found := strings.Cut(host[n:], "@")
		if !found || strings.HasSuffix(part, "/") || hasArgument(part) || strings.Contains(part, "',") {
			return n
		}
		n += len(part) + len("@")
	}
}

func hasArgument(text string) bool {
	_, query, _ := strings.Cut(text, "?")
	return strings.Contains(query, "=")
}

// isCutAt reports whether a text may have been cut where rest begins. An abridged trace has its mark on the next line.
func isCutAt(rest string) bool {
	nextLine := strings.TrimLeft(strings.TrimPrefix(rest, `\n`), "\n ")
	return rest == "" || strings.HasPrefix(rest, safetext.CutMark) || strings.HasPrefix(nextLine, "["+safetext.CutMark)
}

// passwordOfArgument finds the value of an argument whose name ends in password, passwd or pwd. Some errors quote only
// a URL's path and query, so no scheme is needed. JDBC's URLs may part their arguments with semicolons.
func passwordOfArgument(before, value string) (start, end int) {
	if !hasSuffixFold(before, "password") && !hasSuffixFold(before, "passwd") && !hasSuffixFold(before, "pwd") {
		return 0, 0
	}
	var next byte
	switch url := strings.TrimRightFunc(before, isOfName); {
	case strings.HasSuffix(url, "?"), strings.HasSuffix(url, "&"):
		next = '&'
	case strings.HasSuffix(url, ";"):
		next = ';'
	default:
		return 0, 0
	}
	for end < len(value) && value[end] != next && !endsWord(value[end:]) && value[end:] != safetext.CutMark {
		end++
	}
	return 0, end
}

func isOfName(r rune) bool {
	return unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune("_-.", r)
}

func hasSuffixFold(text, suffix string) bool {
	return len(text) >= len(suffix) && strings.EqualFold(text[len(text)-len(suffix):], suffix)
}

// endOfWord returns the length of the URL with which a text begins.
func endOfWord(text string) (n int) {
	for n < len(text) && !endsWord(text[n:]) {
		n++
	}
	return n
}

// endsWord reports whether rest begins with what no URL has. A REQ has escapes for its line breaks.
func endsWord(rest string) bool {
	return rest[0] <= ' ' || rest[0] == '"' || strings.HasPrefix(rest, `\n`)
}
