package commands

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"
)

const (
	csvSeparators = ",;\t|"
	headerAdvice  = "use --skip-lines if a title comes before the header, --columns if there is no header, or --delimiter"
)

// csvRecords turns the rows of a table into JSON objects, with the names of the columns as keys. All values are strings: a cell does not
// say whether 007 or 1,500 is a number, and a long one would lose digits in many consumers.
type csvRecords struct {
	rows         *csv.Reader
	columns      []string
	skipped      int  // lines before those that rows reads
	assumesComma bool // the header has no separator, and the user has named none

	text    bytes.Buffer
	encoder *json.Encoder // into text
}

// newCSVRecords reads the header, and says what it has found there.
func newCSVRecords(text *bufio.Reader, f inputFormat, say func(format string, args ...any)) (*csvRecords, error) {
	c := &csvRecords{columns: f.columns, skipped: f.skipLines}
	c.encoder = json.NewEncoder(&c.text)
	c.encoder.SetEscapeHTML(false)
	first, err := c.firstLine(text, &f.separator)
	if err != nil {
		return nil, err
	}
	if f.separator == 0 {
		if f.separator, err = findSeparator(first); err != nil {
			return nil, fmt.Errorf("line %d: %w", c.skipped+1, err)
		}
		c.assumesComma = f.separator == 0
	}
	separator := cmp.Or(f.separator, ',')
	c.rows = csv.NewReader(&columnLimiter{in: io.MultiReader(bytes.NewReader(first), text), separator: separator, lines: c.skipped})
	c.rows.Comma = rune(separator)
	c.rows.FieldsPerRecord = -1 // rows may differ in length
	// A table that is typed by hand has spaces after its separators: a, b, c.
	c.rows.TrimLeadingSpace = c.rows.Comma != '\t' && bytes.Contains(first, []byte{f.separator, ' '})
	if c.columns != nil { // --columns has named them, so there is no header
		return c, nil
	}
	if err := c.readHeader(); err != nil {
		return nil, err
	}
	say("the columns are %q", c.columns)
	return c, nil
}

// maxColumns is four times what a spreadsheet can have.
const maxColumns = 1 << 16

// columnLimiter fails at a row of more than maxColumns, before encoding/csv spends forty bytes on each cell of it.
type columnLimiter struct {
	in           io.Reader
	separator    byte
	inQuotes     bool
	lines, cells int
}

// Read passes CSV through, and fails at a row with too many columns before the parser allocates memory for all of them.
func (r *columnLimiter) Read(p []byte) (int, error) {
	n, err := r.in.Read(p)
	for i, b := range p[:n] {
		if b == '\n' {
			r.lines++
		}
		switch {
		case b == '"':
			r.inQuotes = !r.inQuotes
		case r.inQuotes:
		case b == '\n':
			r.cells = 0
		case b == r.separator:
			r.cells++
		}
		if r.cells >= maxColumns {
			return i, fmt.Errorf("line %d: the row has more than %d columns", r.lines+1, maxColumns)
		}
	}
	return n, err
}

var (
	separatorLine = regexp.MustCompile(`^"?(?i:sep)=(.)"?\r?\n$`) // which Excel obeys
	quoted        = regexp.MustCompile(`"[^"]*"`)
	numberLike    = regexp.MustCompile(`^[-+]?\d[\d.,:/ -]*$`)

	// Compiled, it takes nearly 1 MB, which a node should not pay for.
	nameLike = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^"?\pL[\pL\d _.()/%-]{0,39}"?$`) })
)

// firstLine returns the first row that is not empty. An Excel line such as "sep=;" before that row sets *separator,
// unless the user has chosen one.
func (c *csvRecords) firstLine(text *bufio.Reader, separator *byte) ([]byte, error) {
	for ; ; c.skipped++ {
		line, err := text.ReadBytes('\n')
		for quotes := bytes.Count(line, []byte(`"`)); quotes%2 == 1 && err == nil; { // a quoted name has a line break
			var more []byte
			more, err = text.ReadBytes('\n')
			line = append(line, more...)
			quotes += bytes.Count(more, []byte(`"`))
		}
		hasCells := len(bytes.Trim(line, csvSeparators+" \"\r\n")) > 0
		if named := separatorLine.FindSubmatch(line); named != nil {
			*separator = cmp.Or(*separator, named[1][0])
		} else if hasCells && (err == nil || errors.Is(err, io.EOF)) {
			return line, nil
		}
		if err != nil {
			return nil, err
		}
	}
}

// findSeparator returns the separator that a row has most often outside of quotes, or 0 if it has none.
func findSeparator(row []byte) (best byte, err error) {
	row = quoted.ReplaceAll(row, nil)
	most := 0
	for _, s := range []byte(csvSeparators) {
		if n := bytes.Count(row, []byte{s}); n > most {
			best, most, err = s, n, nil
		} else if n == most && n > 0 {
			err = fmt.Errorf("both %q and %q could separate the columns: name one with --delimiter", best, s)
		}
	}
	return best, err
}

func (c *csvRecords) readHeader() error {
	names, line, err := c.readRow()
	if err != nil {
		return err
	}
	seen := map[string]bool{}
	for _, name := range names {
		name = strings.TrimSpace(name)
		switch {
		case numberLike.MatchString(name):
			return fmt.Errorf("line %d: %q looks like a value, not like the name of a column: "+
				"name the columns with --columns, and add --skip-lines=%d if this line is the header", line, name, line)
		case name != "" && seen[name]:
			return fmt.Errorf("line %d: two columns are named %q: rename one, or use --columns with --skip-lines=%d", line, name, line)
		}
		c.columns, seen[name] = append(c.columns, name), true
	}
	return nil
}

func (c *csvRecords) readRow() (cells []string, line int, err error) {
	cells, err = c.rows.Read()
	if bad, ok := errors.AsType[*csv.ParseError](err); ok {
		cause := `a cell with a " must be in quotes, and that " doubled`
		if errors.Is(bad.Err, csv.ErrQuote) {
			cause = `a cell in quotes does not end properly: the input is cut off, or a " in the cell is not doubled`
		}
		return nil, 0, fmt.Errorf("line %d: %s", c.skipped+bad.StartLine, cause)
	}
	if err != nil {
		return nil, 0, err
	}
	line, _ = c.rows.FieldPos(0)
	line += c.skipped
	if slices.ContainsFunc(cells, func(cell string) bool { return !utf8.ValidString(cell) }) {
		return nil, 0, fmt.Errorf("line %d: %w", line, errNotUTF8)
	}
	return cells, line, nil
}

// next returns the next row as a JSON object keyed by the column names, or nil for a blank row.
func (c *csvRecords) next() ([]byte, error) {
	cells, line, err := c.readRow()
	if err != nil || !slices.ContainsFunc(cells, hasText) {
		return nil, err
	}
	if err := c.checkRow(cells); err != nil {
		return nil, fmt.Errorf("line %d: %w", line, err)
	}
	c.text.Reset()
	for i, cell := range cells[:min(len(cells), len(c.columns))] {
		if c.columns[i] != "" || cell != "" { // leave out an empty cell of a nameless column
			c.writeString(',', c.columns[i])
			c.writeString(':', cell)
		}
	}
	return slices.Concat([]byte("{"), c.text.Bytes()[1:], []byte("}")), nil // without the first comma
}

func hasText(cell string) bool { return strings.TrimSpace(cell) != "" }

// checkRow returns an error if a row does not fit the header. Spreadsheets add empty columns, and tables of pandas begin with one that has
// no name, so those are accepted.
func (c *csvRecords) checkRow(cells []string) error {
	if slices.Equal(cells, c.columns) {
		return errors.New("the row repeats the names of the columns: give pub each file by itself, or add --skip-lines=1 to --columns")
	}
	// If the header has no separator, rows are split at commas, so only the other separators can be left in a cell.
	if c.assumesComma && strings.ContainsAny(cells[0], csvSeparators[1:]) {
		return fmt.Errorf("the header has one column, but this row may have several: %s", headerAdvice)
	}
	if len(cells) < len(c.columns) && slices.ContainsFunc(c.columns[len(cells):], hasText) {
		return fmt.Errorf("the row has only %d of %d columns: is the input cut off?", len(cells), len(c.columns))
	}
	for i := 1; i < len(cells); i++ {
		if hasText(cells[i]) && (i >= len(c.columns) || c.columns[i] == "") {
			return fmt.Errorf("column %d has a value and no name: %s", i+1, headerAdvice)
		}
	}
	return nil
}

// writeString appends a punctuation byte, and then text as a JSON string.
func (c *csvRecords) writeString(before byte, text string) {
	c.text.WriteByte(before)
	_ = c.encoder.Encode(text)        // a string cannot fail
	c.text.Truncate(c.text.Len() - 1) // its newline
}

// looksLikeCSV reports whether an input has the name of a table, or begins with what looks like a header and a row for it.
func looksLikeCSV(name string, head []byte) bool {
	if ending := strings.ToLower(filepath.Ext(name)); ending == ".csv" || ending == ".tsv" {
		return true
	}
	header, rest, _ := bytes.Cut(head, newline)
	separator, err := findSeparator(header)
	if err != nil || separator == 0 {
		return false
	}
	names := strings.Split(string(header), string(separator))
	rows := csv.NewReader(bytes.NewReader(rest))
	rows.Comma, rows.FieldsPerRecord = rune(separator), len(names)
	_, err = rows.Read()
	return err == nil && !slices.ContainsFunc(names, func(name string) bool { return !nameLike().MatchString(strings.TrimSpace(name)) })
}
