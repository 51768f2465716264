package files

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
)

// ErrDamaged means that a file differs from what was written.
var ErrDamaged = errors.New("it is damaged")

var errChecksum = fmt.Errorf("%w: the checksum is wrong", ErrDamaged)

const (
	sealKey  = `,"check":"`
	sealSize = len(sealKey + `01234567"}`)
)

// Seal returns a JSON object, which has at least one field, with its checksum as the last field. Readers that do not know it ignore it.
func Seal(object []byte) []byte {
	fields := slices.Clip(object[:len(object)-1])
	return fmt.Appendf(fields, `%s%08x"}`, sealKey, crc32.ChecksumIEEE(fields))
}

// Unseal decodes a JSON object into v, and reports whether it has a checksum, which is optional. Any error is ErrDamaged.
func Unseal(object []byte, v any) (sealed bool, err error) {
	object = bytes.TrimSpace(object)
	if n := len(object) - sealSize; n > 0 {
		hasKey := bytes.HasPrefix(object[n:], []byte(sealKey))
		sealed = bytes.HasSuffix(object, fmt.Appendf(nil, `%08x"}`, crc32.ChecksumIEEE(object[:n])))
		if sealed != hasKey { // a right checksum without its key means that the key is damaged
			return false, errChecksum
		}
	}
	if err := json.Unmarshal(object, v); err != nil {
		return false, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return sealed, nil
}
