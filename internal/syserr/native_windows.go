package syserr

import (
	"syscall"

	"golang.org/x/sys/windows"
)

// native holds what Windows returns in place of each number of Unix.
var native = map[syscall.Errno][]syscall.Errno{
	syscall.EADDRINUSE:    {windows.WSAEADDRINUSE, windows.WSAEACCES}, // the second if the port is held exclusively
	syscall.EADDRNOTAVAIL: {windows.WSAEADDRNOTAVAIL},
	syscall.ECONNREFUSED:  {windows.WSAECONNREFUSED, windows.ERROR_CONNECTION_REFUSED},
	syscall.ECONNRESET:    {windows.WSAECONNRESET, windows.ERROR_NETNAME_DELETED},
	syscall.EPIPE:         {windows.WSAECONNABORTED},
	syscall.EBADF:         {windows.WSAEBADF},
	syscall.EINVAL:        {windows.WSAEINVAL},
	syscall.ENOTSOCK:      {windows.WSAENOTSOCK},
	syscall.EFAULT:        {windows.WSAEFAULT},
	syscall.ENOSPC:        {windows.ERROR_DISK_FULL, windows.ERROR_HANDLE_DISK_FULL},
	syscall.EDQUOT:        {windows.ERROR_DISK_QUOTA_EXCEEDED},
	syscall.EIO:           {windows.ERROR_CRC},
	syscall.EROFS:         {windows.ERROR_WRITE_PROTECT},
}
