package wal

const (
	// defaultFileSize is the default of Options.FileSize. Space is freed by whole files, so larger ones
	// free it later. Smaller ones add segments, whose number is limited.
	defaultFileSize = 64 << 20

	// mostSmallFiles is the number of segments from which the log's files get their full size. Small
	// ones would soon overflow the state file if the log cannot be compacted for a while.
	mostSmallFiles = 64
)

// SetFileSize sets the size in bytes at which the next file begins, up to Options.FileSize. It also
// applies to the files that are being written.
func (s *Store) SetFileSize(bytes int64) { s.fileSize.Store(min(bytes, int64(s.o.FileSize))) }

// FileSize returns the size in bytes at which the next file begins.
func (s *Store) FileSize() int64 { return s.fileSize.Load() }

// logFileSize is like FileSize for the files of the log. s.writeMu is held.
func (s *Store) logFileSize() int64 {
	if len(s.segments) >= mostSmallFiles {
		return int64(s.o.FileSize)
	}
	return s.FileSize()
}
