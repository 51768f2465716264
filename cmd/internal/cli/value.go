package cli

import (
	"errors"
	"flag"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/typed"
)

// Value is the value of an option. Set parses a flag or an environment variable, and Get returns the value for /config.
type Value interface {
	flag.Getter
	Kind() string // placeholder in help; empty for on/off options
}

// List is an option with several values.
type List interface {
	Value
	Append(words ...string) error // keeps their order; the first call replaces the default
}

// ValueOf wraps a pointer to a field by the field's type.
func ValueOf(field any) Value {
	switch p := field.(type) {
	case Value:
		return p
	case *string:
		return plainValue[string]{p, "text", func(s string) (string, error) { return s, nil }}
	case *bool:
		return plainValue[bool]{p, "", typed.Switch}
	case *int:
		return plainValue[int]{p, "number", parseNumber[int](typed.Count)}
	case *int64:
		return plainValue[int64]{p, "number", parseNumber[int64](typed.Count)}
	case *time.Duration:
		return plainValue[time.Duration]{p, "duration", typed.Duration}
	case *[]string:
		return &listValue[string]{p: p, parse: func(s string) (string, error) { return s, nil }}
	case *[]float64:
		return &listValue[float64]{p: p, parse: parseFloatInList, descending: true}
	}
	panic(fmt.Sprintf("no option value for %T", field)) // a programming error: add the type above
}

// Bytes wraps a pointer to an int or int64 that holds a size, which may be typed with a unit.
func Bytes(field any) Value {
	if p, ok := field.(*int); ok {
		return plainValue[int]{p, "size", parseNumber[int](typed.Size)}
	}
	return plainValue[int64]{field.(*int64), "size", parseNumber[int64](typed.Size)}
}

// Word wraps a string that holds a keyword, which may be typed in any case. The caller validates it with a Check.
func Word(field *string) Value {
	return plainValue[string]{field, "text", func(s string) (string, error) { return typed.Name(s), nil }}
}

// plainValue is an option with one value.
type plainValue[T any] struct {
	p     *T
	kind  string
	parse func(string) (T, error)
}

func (v plainValue[T]) String() string   { return fmt.Sprint(*v.p) }
func (v plainValue[T]) Get() any         { return *v.p }
func (v plainValue[T]) Kind() string     { return v.kind }
func (v plainValue[T]) IsBoolFlag() bool { return v.kind == "" } // on/off options have no placeholder in help

func (v plainValue[T]) Set(s string) error {
	parsed, err := v.parse(s)
	if err == nil {
		*v.p = parsed
	}
	return err
}

// MustBe returns an error without the value itself, which the caller adds.
func MustBe(what string) error { return errors.New("must be " + what) }

// Check validates an option's value as Get returns it. It returns "" or the text to print after the option's name.
type Check func(value any) string

// Within accepts whole numbers and durations from least to most. wrong is the error text for any other value.
func Within[T int | time.Duration](least, most T, wrong string) Check {
	return func(value any) string {
		if n := reflect.ValueOf(value).Int(); n < int64(least) || n > int64(most) {
			return wrong
		}
		return ""
	}
}

// Common checks for numbers and durations.
var (
	Positive    = Within(1, math.MaxInt, "should be positive")
	NotNegative = Within(0, math.MaxInt, "should not be negative")
)

// Texts accepts a string, or a list of strings, if ok returns true for each. wrong is a format whose %q gets the first rejected one.
func Texts(ok func(string) bool, wrong string) Check {
	return func(value any) string {
		all, isList := value.([]string)
		if !isList {
			all = []string{value.(string)}
		}
		if i := slices.IndexFunc(all, func(s string) bool { return !ok(s) }); i >= 0 {
			return fmt.Sprintf(wrong, all[i])
		}
		return ""
	}
}

// parseNumber returns a parser that first tries Go's notation (0x10 is 16), as stock flags do, and then calls read.
func parseNumber[T int | int64](read func(string) (int64, error)) func(string) (T, error) {
	return func(s string) (T, error) {
		n, err := strconv.ParseInt(s, 0, 64)
		if err != nil {
			n, err = read(s)
		}
		if err == nil && int64(T(n)) != n {
			err = errors.New("is too large")
		}
		return T(n), err
	}
}

func parseFloatInList(s string) (float64, error) {
	f, err := strconv.ParseFloat(s, 64)
	if err != nil {
		return 0, MustBe("a list of numbers")
	}
	return f, nil
}

// listValue is a List. A flag adds one value, or several to a list of numbers.
type listValue[T string | float64] struct {
	p          *[]T
	parse      func(string) (T, error)
	descending bool // flags are split at commas and sorted, as stock nsqd does for percentiles
	started    bool // the default has been replaced
}

func (l *listValue[T]) Kind() string { return "list" }

// Get never returns a nil slice, which JSON would show as null.
func (l *listValue[T]) Get() any { return append([]T{}, *l.p...) }

func (l *listValue[T]) String() string {
	return strings.Join(Map(*l.p, func(v T) string { return fmt.Sprint(v) }), ",")
}

// Set adds the value of a flag. A list of percentiles is split at commas and sorted in descending order, as in stock
// nsqd.
func (l *listValue[T]) Set(s string) error {
	if !l.descending {
		return l.Append(s)
	}
	err := l.Append(SplitCommas(s)...)
	slices.Sort(*l.p)
	slices.Reverse(*l.p)
	return err
}

// Append parses and adds values. The first call replaces the default list.
func (l *listValue[T]) Append(words ...string) error {
	var parsed []T
	for _, w := range words {
		v, err := l.parse(w)
		if err != nil {
			return err
		}
		parsed = append(parsed, v)
	}
	if !l.started {
		*l.p, l.started = nil, true
	}
	*l.p = append(*l.p, parsed...)
	return nil
}

// SplitCommas splits at commas and leaves out empty values.
func SplitCommas(s string) []string {
	words := Map(strings.Split(s, ","), strings.TrimSpace)
	return slices.DeleteFunc(words, func(w string) bool { return w == "" })
}

// Choice is a flag whose value is one of Words. The first is the default.
type Choice struct {
	Words []string
	Word  string
}

func OneOf(words ...string) Choice { return Choice{Words: words, Word: words[0]} }

func (c *Choice) String() string { return c.Word }

func (c *Choice) Set(s string) error {
	word, err := typed.Word(s, c.Words...)
	if err == nil {
		c.Word = word
	}
	return err
}

// Once is a string flag that rejects a second, different value, which would otherwise silently replace the first.
type Once struct {
	Text  *string
	given bool
}

func (o *Once) String() string { return *o.Text }

// Get implements flag.Getter.
func (o *Once) Get() any { return *o.Text }

// Set implements flag.Value.
func (o *Once) Set(s string) error {
	if o.given && s != *o.Text {
		return fmt.Errorf("may be given only once, and is already set to %s", *o.Text)
	}
	*o.Text, o.given = s, true
	return nil
}

// These are found by type assertion.
var (
	_ List                           = (*listValue[string])(nil)
	_ interface{ IsBoolFlag() bool } = plainValue[bool]{}
)
