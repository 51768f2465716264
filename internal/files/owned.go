package files

import (
	"errors"
	"io/fs"
	"os"
)

// OwnedLike returns the System for a command that writes to a node's data directory. The files and directories that it
// creates get the owner of the file at path, so that the node can open them although root has run the command.
func OwnedLike(path string) (System, error) {
	model, err := os.Stat(path)
	if err != nil || !hasOtherOwner(model) {
		return OS{}, err
	}
	return owned{model: model}, nil
}

type owned struct {
	OS
	model fs.FileInfo
}

// Open changes the owner only of a file that it has created, and so never that of a link's target.
func (o owned) Open(path string, flags int) (Handle, error) {
	if flags&os.O_CREATE == 0 {
		return o.OS.Open(path, flags)
	}
	f, err := os.OpenFile(path, flags|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) && flags&os.O_EXCL == 0 {
		return o.OS.Open(path, flags&^os.O_CREATE)
	}
	if err != nil {
		return nil, err
	}
	if err := keepOwner(f, o.model); err != nil {
		return nil, errors.Join(err, f.Close(), os.Remove(path))
	}
	return handle{f, o.inherit}, nil
}

// inherit keeps the model's owner for a file that replaces none.
func (owned) inherit(f *os.File, path string) error {
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return setModeAndOwner(f, path)
}

// MakeDir gives only dir itself the model's owner, so its parent must exist.
func (o owned) MakeDir(dir string) error {
	if _, err := os.Lstat(dir); err == nil {
		return nil
	}
	if err := o.OS.MakeDir(dir); err != nil {
		return err
	}
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	return keepOwner(d, o.model)
}
