// Package syserr says what an error of the operating system means. Other code must not compare
// numbers such as syscall.ECONNREFUSED: that compiles for Windows, where no call returns them. Nor
// may it read an error's text, which differs between systems and languages.
package syserr

import (
	"errors"
	"slices"
	"syscall"
)

// ErrAddressInUse is for code that foresees what AddressInUse reports.
var ErrAddressInUse error = syscall.EADDRINUSE

// AddressInUse reports whether another socket has the address.
func AddressInUse(err error) bool { return is(err, syscall.EADDRINUSE) }

// AddressNotLocal reports whether an address to listen on is not one of this host.
func AddressNotLocal(err error) bool { return is(err, syscall.EADDRNOTAVAIL) }

// Refused reports whether a host has answered that nothing listens on a port.
func Refused(err error) bool { return is(err, syscall.ECONNREFUSED) }

// Reset reports whether the other side has dropped a connection.
func Reset(err error) bool { return is(err, syscall.ECONNRESET, syscall.EPIPE) }

// AcceptMayRecover reports whether a listener may work again after a while. Linux reports errors of
// the new connection and of the network there, beside a lack of descriptors or memory, so only an
// error of the listener itself is final.
func AcceptMayRecover(err error) bool {
	_, ofSystem := errors.AsType[syscall.Errno](err)
	return ofSystem && !is(err, syscall.EBADF, syscall.EINVAL, syscall.ENOTSOCK, syscall.EFAULT)
}

// NoSpace reports whether a disk, or a quota on it, is full.
func NoSpace(err error) bool { return is(err, syscall.ENOSPC, syscall.EDQUOT) }

// TooManyFiles reports whether the process or the system has used up its file descriptors.
func TooManyFiles(err error) bool { return is(err, syscall.EMFILE, syscall.ENFILE) }

// IO reports whether an error is one with which a disk reports a bad sector, among other troubles.
func IO(err error) bool { return is(err, syscall.EIO) }

// ReadOnly reports whether a whole file system refuses writes.
func ReadOnly(err error) bool { return is(err, syscall.EROFS) }

// CannotSyncDir reports whether a file system never syncs directories, as those that Windows shares
// with other systems.
func CannotSyncDir(err error) bool {
	return errors.Is(err, errors.ErrUnsupported) || is(err, syscall.EINVAL, syscall.EACCES)
}

// is reports whether err has one of Unix's numbers, or what this system returns in its place. The
// former count everywhere, because simulated networks and disks return them.
func is(err error, numbers ...syscall.Errno) bool {
	if err == nil {
		return false
	}
	has := func(n syscall.Errno) bool { return errors.Is(err, n) }
	return slices.ContainsFunc(numbers, func(n syscall.Errno) bool { return has(n) || slices.ContainsFunc(native[n], has) })
}
