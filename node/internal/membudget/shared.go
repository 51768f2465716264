package membudget

import "sync"

// Bytes that several accounts hold are counted once, by a Pool. Counting the holders of each piece would cost an atomic operation for
// each. So a pool counts the holders of lots, and assumes that each holder gives up its oldest bytes first.

// lotBytes is the size from which a lot takes no more. A pool counts about this much too many.
const lotBytes = 256 << 10

// Pool counts the bytes that a group of accounts shares. The zero value is ready.
type Pool struct {
	// mu guards the pool and its lots.
	mu sync.Mutex

	// open is the lot that takes the next bytes, or nil before the first.
	open *lot
}

// lot counts some bytes of a pool for as long as it has holders.
type lot struct {
	pool    *Pool
	account Account
	bytes   int64

	// holders counts the runs and open offers that refer to the lot. At 0 its bytes leave the budget.
	holders int
}

// hold adds a holder. Like release, it does nothing if l is nil.
func (l *lot) hold() {
	if l == nil {
		return
	}
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	l.holders++
}

// release removes a holder. The last one takes the lot's bytes out of the budget.
func (l *lot) release() {
	if l == nil {
		return
	}
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	if l.holders--; l.holders == 0 {
		l.bytes = 0
		l.account.Set(0, 0)
	}
}

// Offer is some bytes on their way to several holders, on one goroutine. It costs nothing until one of them accepts it.
type Offer struct {
	Pool  *Pool
	Bytes int64

	// lot is where the pool counts the bytes. It is nil until a holder shares them.
	lot *lot
}

// count makes the pool count the bytes, once.
func (o *Offer) count(b *Budget) *lot {
	if o.lot != nil {
		return o.lot
	}
	p := o.Pool
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.open == nil || p.open.bytes >= min(lotBytes, b.size/256) {
		p.open = &lot{pool: p, account: b.Account()}
	}
	o.lot = p.open
	o.lot.holders++
	o.lot.bytes += o.Bytes
	o.lot.account.Set(o.lot.bytes, 0)
	return o.lot
}

// Close ends the offer's own hold on its bytes. Call it after the last Accept.
func (o *Offer) Close() { o.lot.release() }

// Holding knows which of a holder's bytes are shared. Its owner guards it, and the zero value is ready.
type Holding struct {
	// runs is nil while nothing is shared, so that the many idle holders stay small.
	runs *runs
}

// runs are all bytes of a holder, the oldest first.
type runs struct {
	list []run

	// total is the bytes of all runs, and shared is the bytes of those that have a lot.
	total, shared int64
}

// run is some bytes of one lot or, without a lot, of the holder alone.
type run struct {
	lot   *lot
	bytes int64
}

// Accept records that the holder has grown from before to after by taking an offer, or a part of it that keeps the rest alive.
func (h *Holding) Accept(b *Budget, o *Offer, before, after int64) {
	if b == nil || before+o.Bytes <= b.slack { // a holder that keeps up spares itself the pool's lock
		return
	}
	if h.Shared(before) == 0 {
		h.runs = new(runs)
		h.runs.add(nil, before)
	}
	h.runs.add(o.count(b), after-before)
}

// Shared takes the bytes that the holder has now, and returns how many of them are shared.
func (h *Holding) Shared(total int64) int64 {
	r := h.runs
	if r == nil {
		return 0
	}
	r.add(nil, total-r.total)
	r.removeOldest(r.total - total)
	if r.shared == 0 {
		h.runs = nil
	}
	return r.shared
}

// add appends bytes of a lot or, if l is nil, of the holder alone. It does nothing unless bytes is
// positive.
func (r *runs) add(l *lot, bytes int64) {
	if bytes <= 0 {
		return
	}
	if len(r.list) == 0 || r.list[len(r.list)-1].lot != l {
		r.list = append(r.list, run{lot: l})
		l.hold()
	}
	r.resize(&r.list[len(r.list)-1], bytes)
}

// removeOldest removes bytes from the front, and releases the lot of each run that becomes empty.
func (r *runs) removeOldest(bytes int64) {
	for bytes > 0 {
		first := &r.list[0]
		n := min(bytes, first.bytes)
		bytes -= n
		if r.resize(first, -n); first.bytes == 0 {
			first.lot.release()
			r.list = r.list[1:]
		}
	}
}

func (r *runs) resize(one *run, by int64) {
	one.bytes += by
	r.total += by
	if one.lot != nil {
		r.shared += by
	}
}
