package cli

import (
	"bytes"
	"cmp"
	"encoding/json"
	"io"
	"reflect"
	"strings"
)

// object turns the result of a command into the one JSON object that -o json promises. With --json it is an array, lines or nothing,
// which scripts rely on.
type object struct {
	lines bool // each value is an item of a list
	shown bool
	done  string // the confirmation of a command that has no other result

	// fields stand beside the items of a list of lines.
	fields map[string]any
}

// ShowBesideItems adds a field to the object of -o json, for a command that shows a list item by item.
// Other forms of output have no place for it.
func (std Stdio) ShowBesideItems(name string, v any) {
	if std.object == nil {
		return
	}
	if std.object.fields == nil {
		std.object.fields = map[string]any{}
	}
	std.object.fields[name] = v
}

// show prints a result for -o json, which promises one JSON object, so it wraps a list in {"items": [...]}. With
// o.lines, each call adds one item, and the method end closes the list.
func (o *object) show(w io.Writer, v any) error {
	first := !o.shown
	o.shown = true
	if o.lines {
		before := ","
		if first {
			before = `{"items":[`
		}
		_, err := io.WriteString(w, before)
		return cmp.Or(err, PrintJSON(w, v))
	}
	list := reflect.ValueOf(v)
	raw, isEncoded := v.(json.RawMessage)
	isList := list.Kind() == reflect.Slice && (!isEncoded || bytes.HasPrefix(raw, []byte("[")))
	if !isList {
		return PrintJSON(w, v)
	}
	if list.IsNil() {
		v = []any{}
	}
	return PrintJSON(w, map[string]any{"items": v})
}

// end completes the one JSON object that -o json promises: it closes a streamed list or, if nothing was shown, prints
// an empty list or the confirmation. A command that fails before it has a result prints nothing.
func (o *object) end(w io.Writer, succeeded bool) (err error) {
	switch {
	case len(o.fields) > 0:
		err = o.endWithFields(w)
	case o.shown && o.lines:
		_, err = io.WriteString(w, "]}\n")
	case o.shown || !succeeded:
	case o.lines:
		err = PrintJSON(w, map[string]any{"items": []any{}})
	case o.done != "":
		err = PrintJSON(w, map[string]string{"done": o.done})
	}
	return err
}

// endWithFields closes a streamed list, which may not have begun, and adds the other fields.
func (o *object) endWithFields(w io.Writer) error {
	var rest bytes.Buffer
	if err := PrintJSON(&rest, o.fields); err != nil {
		return err
	}
	list := "],"
	if !o.shown {
		list = `{"items":[],`
	}
	_, err := io.WriteString(w, list+strings.TrimPrefix(rest.String(), "{"))
	return err
}

// asksForObject looks for -o json in a command line that may not parse.
func asksForObject(args []string) bool {
	for i, arg := range args {
		if arg == "--" {
			break
		}
		if (arg == "-o" || arg == "--o") && i+1 < len(args) {
			arg += "=" + args[i+1]
		}
		switch strings.ToLower(arg) {
		case "-o=json", "--o=json", "-ojson":
			return true
		}
	}
	return false
}
