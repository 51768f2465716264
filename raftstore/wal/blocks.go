package wal

import "io"

const (
	// blockSize and maxBlocks bound the memory of a dense Reader. Once it is full, it reads other
	// blocks directly.
	blockSize = 64 << 10
	maxBlocks = 256

	// tinyRead is the size of the largest read that goes through a block.
	tinyRead = 2 << 10
)

// blocks holds parts of files by the places where they begin.
type blocks map[Place][]byte

// NewDenseReader returns a Reader for very many tiny reads that lie close together, in any order. It keeps up to 16 MB, and may be asked only
// for bytes that were written before its first read.
func (s *Store) NewDenseReader() *Reader {
	r := s.NewReader()
	r.blocks = blocks{}
	return r
}

// read fills b from a cached block, loading it if necessary. After false the caller reads directly, and sees any error.
func (all blocks) read(file io.ReaderAt, at Place, b []byte) bool {
	if all == nil || len(b) > tinyRead || at.Offset < 0 {
		return false
	}
	within := at.Offset % blockSize
	at.Offset -= within
	block, known := all[at]
	if !known && len(all) < maxBlocks {
		block = make([]byte, blockSize)
		n, _ := file.ReadAt(block, at.Offset)
		block = block[:n]
		all[at] = block
	}
	if int(within)+len(b) > len(block) {
		return false
	}
	copy(b, block[within:])
	return true
}
