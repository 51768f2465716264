package main

import (
	"context"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

// disk is a FUSE file system on top of a directory, which fails on demand.
type disk struct {
	where  string        // the mount point
	broken atomic.Uint32 // breakages
	lies   bool          // syncs of a journal's log do nothing. If all lied, no node would start again to show its loss

	cuts  bool // the power can be cut
	mu    sync.Mutex
	files map[uint64]*unsynced // by inode
}

const slowness = 30 * time.Millisecond // of each read, write and fsync of a slow disk

// mountDisk mounts a disk at where, backed by folder.
func mountDisk(folder, where string) (*disk, error) {
	root, err := fs.NewLoopbackRoot(folder)
	if err != nil {
		return nil, err
	}
	plain := root.(*fs.LoopbackNode)
	d := &disk{where: where, files: map[uint64]*unsynced{}}
	top := &diskNode{LoopbackNode: fs.LoopbackNode{RootData: plain.RootData}, disk: d}
	plain.RootData.RootNode = top
	_, err = fs.Mount(where, top, &fs.Options{MountOptions: fuse.MountOptions{FsName: "torture", DirectMountStrict: true}})
	return d, err
}

// unmount does not wait for the disk's server, which runs for as long as any process of the machine has the disk open or in
// its mount namespace.
func (d *disk) unmount() { _ = syscall.Unmount(d.where, syscall.MNT_DETACH) }

func (d *disk) set(b breakage) { d.broken.Store(uint32(b)) }

func (d *disk) fails(b breakage) bool {
	broken := breakage(d.broken.Load())
	if broken&speed != 0 {
		time.Sleep(slowness)
	}
	return broken&b != 0
}

type diskNode struct {
	fs.LoopbackNode
	disk *disk
}

var (
	_ fs.NodeWrapChilder = (*diskNode)(nil)
	_ fs.NodeOpener      = (*diskNode)(nil)
	_ fs.NodeCreater     = (*diskNode)(nil)
	_ fs.NodeUnlinker    = (*diskNode)(nil)
)

// WrapChild makes the files and directories below n fail as well.
func (n *diskNode) WrapChild(_ context.Context, child fs.InodeEmbedder) fs.InodeEmbedder {
	return &diskNode{LoopbackNode: fs.LoopbackNode{RootData: child.(*fs.LoopbackNode).RootData}, disk: n.disk}
}

// Open opens an existing file.
func (n *diskNode) Open(ctx context.Context, flags uint32) (fs.FileHandle, uint32, syscall.Errno) {
	h, flags, errno := n.LoopbackNode.Open(ctx, flags)
	return n.handle(n.Path(nil), h, errno), flags, errno
}

// Create creates and opens a file.
func (n *diskNode) Create(ctx context.Context, name string, flags, mode uint32, out *fuse.EntryOut) (*fs.Inode, fs.FileHandle, uint32, syscall.Errno) {
	inode, h, flags, errno := n.LoopbackNode.Create(ctx, name, flags, mode, out)
	return inode, n.handle(name, h, errno), flags, errno
}

// Unlink removes a file.
func (n *diskNode) Unlink(ctx context.Context, name string) syscall.Errno {
	defer n.disk.release()
	return n.LoopbackNode.Unlink(ctx, name)
}

func (n *diskNode) handle(name string, h fs.FileHandle, errno syscall.Errno) fs.FileHandle {
	if errno != 0 {
		return nil
	}
	return &diskFile{LoopbackFile: h.(*fs.LoopbackFile), disk: n.disk, isLog: path.Ext(name) == ".log" && !strings.Contains(name, "registry")}
}

// diskFile is an open file of a disk.
type diskFile struct {
	*fs.LoopbackFile
	disk  *disk
	isLog bool // of a journal
}

// PassthroughFd prevents the kernel from bypassing this file system.
func (f *diskFile) PassthroughFd() (int, bool) { return 0, false }

func (f *diskFile) Read(ctx context.Context, buf []byte, at int64) (fuse.ReadResult, syscall.Errno) {
	if f.disk.fails(reads) {
		return nil, syscall.EIO
	}
	return f.LoopbackFile.Read(ctx, buf, at)
}

// Write stores half of the data when it fails, as real disks may.
func (f *diskFile) Write(ctx context.Context, data []byte, at int64) (n uint32, errno syscall.Errno) {
	if f.disk.fails(writes) {
		data, errno = data[:len(data)/2], syscall.EIO
	}
	failed := f.change(at, len(data), func() syscall.Errno {
		var err syscall.Errno
		n, err = f.LoopbackFile.Write(ctx, data, at)
		return err
	})
	return n, max(errno, failed)
}

// Setattr records truncations, so that a power cut can undo them.
func (f *diskFile) Setattr(ctx context.Context, in *fuse.SetAttrIn, out *fuse.AttrOut) syscall.Errno {
	size, ok := in.GetSize()
	if !ok {
		return f.LoopbackFile.Setattr(ctx, in, out)
	}
	return f.change(int64(size), -1, func() syscall.Errno { return f.LoopbackFile.Setattr(ctx, in, out) })
}

func (f *diskFile) Allocate(ctx context.Context, at, size uint64, mode uint32) syscall.Errno {
	return f.change(int64(at), 0, func() syscall.Errno { return f.LoopbackFile.Allocate(ctx, at, size, mode) })
}

func (f *diskFile) Fsync(ctx context.Context, flags uint32) syscall.Errno {
	if f.disk.fails(syncs) {
		return syscall.EIO
	}
	if f.disk.lies && f.isLog {
		return 0
	}
	return f.sync(func() syscall.Errno { return f.LoopbackFile.Fsync(ctx, flags) })
}
