package files

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"slices"
)

// ErrNewerFormat means that a newer release wrote a file.
var ErrNewerFormat = errors.New("written by a newer release: start that release")

// DamageResponse says what Load does about a damaged StateFile.
type DamageResponse int

const (
	// Refuse makes damage an error, for a file that nothing can replace.
	Refuse DamageResponse = iota
	// Rebuild goes on without a damaged file, whose content comes back from other files or nodes. A failed read and a
	// newer format remain errors, because the next Save would overwrite an intact file.
	Rebuild
	// Ignore goes on without the file whatever is wrong with it, and does not wait for a failing sector.
	Ignore
)

// StateFile describes a small file of the data directory that is read and replaced as a whole. A T of type []byte is
// stored as it is, before its checksum. Any other T is stored as a JSON object, whose last field is the checksum.
type StateFile[T any] struct {
	Disk Volume
	Path string // "" stores nothing

	Format   int           // the highest value of the JSON field "format" that can be read; 0 if there is no such field
	Check    func(T) error // optional; any error but ErrNewerFormat counts as damage
	CopyPath string        // optional; a second copy, which is written last and used if the first is lost

	// NoChecksum is set for formats that have no room for a checksum.
	NoChecksum bool

	Newline bool // follows the JSON object

	OnDamage DamageResponse
	Effect   string // what the loss of the file means for the operator; part of the error or the log line
}

// Loaded is the result of StateFile.Load.
type Loaded[T any] struct {
	Value  T // the zero value unless Found
	Found  bool
	Sealed bool  // it has a checksum
	Damage error // what is wrong with the file or, if Found, with one of its two copies
}

// Load reads the file and responds to damage as declared. A missing file is neither an error nor damage. Load changes
// no file. It logs damage unless log is nil.
func (f StateFile[T]) Load(log *slog.Logger) (Loaded[T], error) {
	return typed[T](f.untyped().load(log))
}

// Decode is the reverse of Encode. Its error is ErrDamaged or ErrNewerFormat.
func (f StateFile[T]) Decode(content []byte) (Loaded[T], error) {
	return typed[T](f.untyped().decode(content))
}

// Encode returns the content of the file for a value.
func (f StateFile[T]) Encode(v T) ([]byte, error) { return f.untyped().encode(v) }

// Save replaces the file and then its copy, and returns when both are safe on disk.
func (f StateFile[T]) Save(v T) error { return f.untyped().save(v) }

// untypedFile does the work of a StateFile, on values of type *T. Go compiles the methods of a generic type again in
// every package that can reach it, which is nearly every one, so those stay short.
type untypedFile struct {
	disk                   Volume
	path, copyPath, effect string
	format                 int
	noChecksum, newline    bool
	onDamage               DamageResponse

	newValue func() any
	check    func(any) error
}

// untypedValue is a Loaded whose value is a *T, or nil if none was found.
type untypedValue struct {
	value  any
	sealed bool
	damage error
}

//go:noinline
func (f StateFile[T]) untyped() *untypedFile {
	u := &untypedFile{
		disk: f.Disk, path: f.Path, copyPath: f.CopyPath, effect: f.Effect,
		format: f.Format, noChecksum: f.NoChecksum, newline: f.Newline, onDamage: f.OnDamage,
		newValue: func() any { return new(T) },
	}
	if check := f.Check; check != nil {
		u.check = func(v any) error { return check(*v.(*T)) }
	}
	return u
}

//go:noinline
func typed[T any](u untypedValue, err error) (Loaded[T], error) {
	got := Loaded[T]{Found: u.value != nil, Sealed: u.sealed, Damage: u.damage}
	if got.Found {
		got.Value = *u.value.(*T)
	}
	return got, err
}

func (f *untypedFile) load(log *slog.Logger) (untypedValue, error) {
	got, err := f.readCopies()
	damaged := errors.Is(err, ErrDamaged)
	switch {
	case err == nil || errors.Is(err, fs.ErrNotExist):
	case f.onDamage == Ignore || (f.onDamage == Rebuild && damaged):
		got.damage = err
	case damaged && f.effect != "":
		return got, fmt.Errorf("%w; %s", err, f.effect)
	default:
		return got, err
	}
	if got.damage != nil && log != nil {
		log.Error("failed to read a state file, going on without it", "effect", f.effect, "err", got.damage)
	}
	return got, nil
}

// readCopies returns the file's content, or that of its copy if the file is missing, damaged or unreadable. If only one
// of the two is intact, damage says what is wrong with the other.
func (f *untypedFile) readCopies() (untypedValue, error) {
	first, err := f.read(f.path)
	second, secondErr := f.read(f.copyPath)
	switch {
	case errors.Is(secondErr, fs.ErrNotExist): // also after a crash during the first Save
	case err == nil && errors.Is(secondErr, ErrDamaged):
		first.damage = secondErr
	case errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrDamaged) || (IOError(err) && secondErr == nil):
		second.damage = err
		return second, secondErr
	}
	return first, err
}

func (f *untypedFile) read(path string) (got untypedValue, err error) {
	if path == "" {
		return got, fs.ErrNotExist
	}
	readFile := f.disk.ReadAround // retries a failing sector for a while, which a dispensable file is not worth
	if f.onDamage == Ignore {
		readFile = f.disk.ReadFile
	}
	content, err := readFile(path)
	if err == nil {
		got, err = f.decode(content)
	}
	if err != nil {
		return got, fmt.Errorf("read %s: %w", path, err)
	}
	return got, nil
}

func (f *untypedFile) decode(content []byte) (got untypedValue, err error) {
	got.value = f.newValue()
	if raw, ok := got.value.(*[]byte); ok {
		got.sealed, err = f.decodeBytes(content, raw)
	} else {
		got.sealed, err = f.decodeJSON(content, got.value)
	}
	if err == nil && f.check != nil {
		err = f.check(got.value)
	}
	if err == nil {
		return got, nil
	}
	if !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrNewerFormat) {
		err = fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return untypedValue{}, err
}

func (f *untypedFile) decodeBytes(content []byte, v *[]byte) (sealed bool, err error) {
	if f.noChecksum {
		*v = content
		return false, nil
	}
	end := len(content) - crc32.Size
	if end < 0 || binary.BigEndian.Uint32(content[end:]) != crc32.ChecksumIEEE(content[:end]) {
		return false, errChecksum
	}
	*v = content[:end]
	return true, nil
}

// decodeJSON looks at the format after the checksum, so that a flipped bit does not pass for a newer release, and
// before the other fields, whose types a newer release may have changed.
func (f *untypedFile) decodeJSON(content []byte, v any) (sealed bool, err error) {
	var head struct {
		Format int `json:"format"`
	}
	if sealed, err = Unseal(content, &head); err != nil {
		return false, err
	}
	if f.format > 0 && head.Format > f.format {
		return false, fmt.Errorf("it has format %d, this release reads up to %d: %w", head.Format, f.format, ErrNewerFormat)
	}
	return sealed, json.Unmarshal(content, v)
}

func (f *untypedFile) encode(v any) ([]byte, error) {
	if raw, ok := v.([]byte); ok {
		if f.noChecksum {
			return raw, nil
		}
		return binary.BigEndian.AppendUint32(slices.Clip(raw), crc32.ChecksumIEEE(raw)), nil
	}
	content, err := json.Marshal(v)
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", f.path, err)
	}
	if !f.noChecksum {
		content = Seal(content)
	}
	if f.newline {
		content = append(content, '\n')
	}
	return content, nil
}

func (f *untypedFile) save(v any) error {
	content, err := f.encode(v)
	for _, path := range []string{f.path, f.copyPath} {
		if err == nil && path != "" {
			err = f.disk.Replace(path, content)
		}
	}
	return err
}
