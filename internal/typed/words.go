package typed

import (
	"strconv"
	"strings"
)

// Plural formats a number with its noun, as in "1 node", "2 policies", "3 keys" and "1,204 messages".
func Plural(n int64, one string) string {
	if n == 1 {
		return "1 " + one
	}
	digits := Grouped(n)
	if stem, ok := strings.CutSuffix(one, "y"); ok && strings.TrimRight(stem, "aeou") == stem {
		return digits + " " + stem + "ies"
	}
	return digits + " " + one + "s"
}

// Grouped writes 1234567 as 1,234,567.
func Grouped(n int64) string {
	digits := strconv.FormatInt(n, 10)
	sign := ""
	if n < 0 {
		sign, digits = "-", digits[1:]
	}
	for at := len(digits) - 3; at > 0; at -= 3 {
		digits = digits[:at] + "," + digits[at:]
	}
	return sign + digits
}
