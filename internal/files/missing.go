package files

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"
)

var errMissing = errors.New("the file is missing, and may return")

// Open opens a file for reading that has to exist. Like a bad sector, a missing file is given up only
// after SectorPatience, and the error is no fs.ErrNotExist before that. Files are often deleted
// together, so one that is missed just after another was given up gets no time of its own.
func (s *Suspects) Open(disk System, path string) (Handle, error) {
	file, err := disk.Open(path, os.O_RDONLY)
	s.mu.Lock()
	defer s.mu.Unlock()
	if !errors.Is(err, fs.ErrNotExist) {
		if s.missing != nil {
			delete(s.missing.since, path)
		}
		return file, err
	}
	if s.missing == nil {
		s.missing = &missingFiles{since: map[string]time.Time{}}
	}
	if !s.missing.givesUp(path) {
		return nil, fmt.Errorf("open %s: %w", path, errMissing)
	}
	return nil, err
}

// missingFiles remembers the files that Suspects.Open has not found.
type missingFiles struct {
	since map[string]time.Time

	// gaveUpAt is when a file last counted as gone for good.
	gaveUpAt time.Time
}

// givesUp notes that a file is missing, and reports whether it counts as gone for good.
func (m *missingFiles) givesUp(path string) bool {
	now := time.Now()
	if m.since[path].IsZero() {
		m.since[path] = now
	}
	if now.Sub(m.since[path]) < SectorPatience && now.Sub(m.gaveUpAt) > SectorPatience {
		return false
	}
	m.gaveUpAt = now
	return true
}
