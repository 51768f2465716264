package files

import "os"

// Disk returns the System that makes each of its changes through l.Change. Reads are not checked.
func (l *Lease) Disk() System { return leasedDisk{l.disk, l} }

// leasedDisk embeds a Volume, which passes the optional methods on.
type leasedDisk struct {
	Volume
	lease *Lease
}

func (leasedDisk) IsShare() bool { return true }

func (d leasedDisk) Open(path string, flags int) (Handle, error) {
	var f Handle
	open := func() (err error) {
		f, err = d.Volume.Open(path, flags)
		return err
	}
	var err error
	if flags&(os.O_CREATE|os.O_TRUNC) == 0 {
		err = open()
	} else if err = d.lease.Change(open); err != nil && f != nil {
		f.Close()
	}
	if err != nil {
		return nil, err
	}
	return leasedFile{f, d.lease}, nil
}

func (d leasedDisk) MakeDir(dir string) error {
	return d.lease.Change(func() error { return d.Volume.MakeDir(dir) })
}

func (d leasedDisk) SyncDir(dir string) error {
	return d.lease.Change(func() error { return d.Volume.SyncDir(dir) })
}

func (d leasedDisk) Rename(from, to string) error {
	return d.lease.Change(func() error { return d.Volume.Rename(from, to) })
}

func (d leasedDisk) Remove(path string) error {
	return d.lease.Change(func() error { return d.Volume.Remove(path) })
}

type leasedFile struct {
	Handle
	lease *Lease
}

// Unwrap lets osHandle reach the operating system's file.
func (f leasedFile) Unwrap() Handle { return f.Handle }

func (f leasedFile) WriteAt(b []byte, offset int64) (n int, err error) {
	err = f.lease.Change(func() (err error) {
		n, err = f.Handle.WriteAt(b, offset)
		return err
	})
	return n, err
}

func (f leasedFile) Sync() error { return f.lease.Change(f.Handle.Sync) }

func (f leasedFile) Reserve(offset, length int64) error {
	return f.lease.Change(func() error { return f.Handle.Reserve(offset, length) })
}

func (f leasedFile) Truncate(size int64) error {
	return f.lease.Change(func() error { return f.Handle.Truncate(size) })
}
