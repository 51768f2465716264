package history

import "encoding/binary"

// chunkBytes is the size at which a chunk is full. Small chunks waste memory at their ends, large ones are kept for too long.
const chunkBytes = 192

// values holds the numbers of one step, by field.
type values [maxFields]int64

// chunk holds consecutive steps. Each is stored as the difference to the one before: a mask of the fields that changed, and their
// differences as signed varints. A mask of 0 is followed by the number of steps without a change. The first step differs from
// zeros. The file has chunks as they are.
type chunk struct {
	From  int64 // the first step
	Count int   // of steps
	Still int   // steps without a change at the end, which are not in Data yet
	Data  []byte
}

// track is a series in steps of one length, the oldest chunk first.
type track struct {
	chunks []chunk
	last   values // of the newest step
}

// add appends a sample, delta-encoded as a bit mask of the changed fields and their differences. Unchanged samples are
// only counted in Still, and written as a zero mask with that count once something changes.
func (t *track) add(moment int64, v values) {
	c := t.chunkFor(moment)
	c.Count++
	mask := uint64(0)
	for i := range v {
		if v[i] != t.last[i] {
			mask |= 1 << i
		}
	}
	if mask == 0 {
		c.Still++
		return
	}
	if c.Still > 0 {
		c.Data = binary.AppendUvarint(append(c.Data, 0), uint64(c.Still))
		c.Still = 0
	}
	c.Data = binary.AppendUvarint(c.Data, mask)
	for i := range v {
		if mask&(1<<i) != 0 {
			c.Data = binary.AppendVarint(c.Data, v[i]-t.last[i])
		}
	}
	t.last = v
}

// repeat adds steps with the same values.
func (t *track) repeat(moment, times int64, v values) {
	for i := range min(times, 2) {
		t.add(moment+i, v)
	}
	if times > 2 { // the second step added no bytes, so further ones only need counting
		c := &t.chunks[len(t.chunks)-1]
		c.Count += int(times - 2)
		c.Still += int(times - 2)
	}
}

// chunkFor returns the chunk to append a sample to. It starts a new one, whose deltas begin from zero, if the last is
// full or there is a gap in time.
func (t *track) chunkFor(moment int64) *chunk {
	if n := len(t.chunks); n > 0 {
		c := &t.chunks[n-1]
		if c.From+int64(c.Count) == moment && len(c.Data) < chunkBytes {
			return c
		}
	}
	t.chunks = append(t.chunks, chunk{From: moment})
	t.last = values{}
	return &t.chunks[len(t.chunks)-1]
}

// trim removes chunks that end before a step, but always keeps the last one.
func (t *track) trim(before int64) {
	n := 0
	for n < len(t.chunks)-1 && t.chunks[n].From+int64(t.chunks[n].Count) <= before {
		n++
	}
	if n > 0 {
		t.chunks = append([]chunk(nil), t.chunks[n:]...)
	}
}

// size returns the memory of a track without the struct itself.
func (t *track) size() (n int64) {
	n = int64(cap(t.chunks)) * chunkSize
	for i := range t.chunks {
		n += int64(cap(t.chunks[i].Data))
	}
	return n
}

// each calls f, in order, for every step that is not before from.
func (t *track) each(from int64, f func(moment int64, v *values)) {
	for i := range t.chunks {
		c := &t.chunks[i]
		if c.From+int64(c.Count) > from {
			c.each(from, f)
		}
	}
}

// each decodes the chunk, and calls f for every sample at or after the step from. A sample is a bit mask of the changed
// fields and their deltas; a zero mask is followed by a count of unchanged samples.
func (c *chunk) each(from int64, f func(moment int64, v *values)) {
	var v values
	moment := c.From
	repeat := func(n int) {
		if skip := min(int64(n), from-moment); skip > 0 {
			moment += skip
			n -= int(skip)
		}
		for range n {
			f(moment, &v)
			moment++
		}
	}
	for data := c.Data; len(data) > 0; {
		mask, n := binary.Uvarint(data)
		data = data[n:]
		if mask == 0 {
			still, n := binary.Uvarint(data)
			data = data[n:]
			repeat(int(still))
			continue
		}
		for i := range v {
			if mask&(1<<i) != 0 {
				d, n := binary.Varint(data)
				data = data[n:]
				v[i] += d
			}
		}
		repeat(1)
	}
	repeat(c.Still)
}
