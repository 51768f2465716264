package typed

import (
	"errors"
	"math/big"
	"regexp"
	"strconv"
	"strings"
)

var (
	errCount    = errors.New("must be a whole number, such as 500 or 100k")
	errSize     = errors.New("must be a size, such as 500MB or 1.5GiB")
	errTooLarge = errors.New("is too large")
	errGroups   = ambiguous("its last digits would count as a fraction, so write the number without groups")
)

var countUnits = map[string]int64{"": 1, "k": 1e3, "thousand": 1e3, "m": 1e6, "million": 1e6, "g": 1e9, "billion": 1e9}

// Count reads a whole number: 100000, 100,000, 100_000, 100k, 1e5 or 0.1M.
func Count(text string) (int64, error) { return quantity(text, countUnits, errCount) }

// sizes lists the units in which sizes are written, the largest first.
var sizes = []struct {
	name  string
	bytes int64
}{
	{"PiB", 1 << 50}, {"PB", 1e15}, {"TiB", 1 << 40}, {"TB", 1e12}, {"GiB", 1 << 30}, {"GB", 1e9},
	{"MiB", 1 << 20}, {"MB", 1e6}, {"KiB", 1 << 10}, {"kB", 1e3}, {"B", 1},
}

var sizeUnits = func() map[string]int64 {
	units := map[string]int64{"byte": 1, "bytes": 1}
	for _, size := range sizes {
		name := strings.ToLower(size.name)
		units[name], units[strings.TrimSuffix(name, "b")] = size.bytes, size.bytes
	}
	return units
}()

// Size reads a number of bytes: 512, 50 GB, 1.5GB, 50G or 50Gi. k, M, G, T and P are powers of 1000; Ki, Mi and so on are powers of 1024.
func Size(text string) (int64, error) { return quantity(text, sizeUnits, errSize) }

// FormatSize writes a size exactly, as a whole number of the largest unit that allows it.
func FormatSize(bytes int64) string {
	for _, size := range sizes {
		if bytes != 0 && bytes%size.bytes == 0 {
			return strconv.FormatInt(bytes/size.bytes, 10) + size.name
		}
	}
	return "0"
}

var quantityForm = regexp.MustCompile(`^([+-]?)([\d.,_' ]+?(?:e\+?\d\d?)?) ?([a-z]*)$`)

// These match misplaced marks of thousands, which would pass for the start of a fraction: 1000,000 and 10,00.
var (
	longGroup  = regexp.MustCompile(`^\d{4,},\d{3}$`)
	strayZeros = regexp.MustCompile(`^(\d+,(00?|0{4,})|\d{4,}\.000)$`)
)

// quantity reads a number with one of units. invalid is the error for a text that has another form.
func quantity(text string, units map[string]int64, invalid error) (int64, error) {
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return n, nil
	}
	parts := quantityForm.FindStringSubmatch(strings.ToLower(tidy(text)))
	if parts == nil || units[parts[3]] == 0 {
		return 0, invalid
	}
	unit := units[parts[3]]
	mustBeWhole := unit == 1
	if longGroup.MatchString(parts[2]) || (mustBeWhole && strayZeros.MatchString(parts[2])) {
		return 0, errGroups
	}
	n, err := number(parts[2], mustBeWhole, invalid)
	if err != nil {
		return 0, err
	}
	n.Mul(n, big.NewRat(unit, 1))
	// 1.1GiB is no whole number of bytes, but nobody who types it cares about the rest.
	mayRoundDown := unit%1024 == 0 && n.Cmp(big.NewRat(1, 1)) >= 0
	if !n.IsInt() && !mayRoundDown {
		return 0, invalid
	}
	return truncate(n, parts[1] == "-")
}

var (
	plainNumber   = regexp.MustCompile(`^(\d+([.,]\d+)?|\.\d+)(e\+?\d+)?$`)
	groupedNumber = regexp.MustCompile(`^([1-9]\d{0,2}((,\d{3})+|( \d{3})+|('\d{3})+)|\d+(_\d+)+)(\.\d+)?$`)
	oneGroup      = regexp.MustCompile(`^[1-9]\d{0,2}[.,]\d{3}$`)
	groupMarks    = strings.NewReplacer(",", "", " ", "", "'", "", "_", "")
)

// number reads a decimal number exactly. A comma groups thousands in some countries and begins the fraction in others, and a point does the
// reverse. So 1,500 is only accepted where the number must be whole, and 1.500 only where it need not be.
func number(text string, whole bool, invalid error) (*big.Rat, error) {
	switch {
	case oneGroup.MatchString(text) && whole == strings.Contains(text, "."): // 1.500 if whole, otherwise 1,500
		asThousands := strings.NewReplacer(",", "", ".", "").Replace(text)
		asFraction := strings.TrimSuffix(strings.TrimRight(strings.Replace(text, ",", ".", 1), "0"), ".")
		return nil, ambiguous("%s can mean %s or %s", text, asThousands, asFraction)
	case groupedNumber.MatchString(text):
		text = groupMarks.Replace(text)
	case plainNumber.MatchString(text):
		text = strings.Replace(text, ",", ".", 1)
	default:
		return nil, invalid
	}
	n, _ := new(big.Rat).SetString(text) // the forms above are valid
	return n, nil
}

// truncate returns the whole part of n, or of -n.
func truncate(n *big.Rat, negative bool) (int64, error) {
	whole := new(big.Int).Quo(n.Num(), n.Denom())
	if negative {
		whole.Neg(whole)
	}
	if !whole.IsInt64() {
		return 0, errTooLarge
	}
	return whole.Int64(), nil
}
