package files

import (
	"os"
	"path/filepath"
)

// Names returns the names in a directory. A System may have that method itself, if it is quicker than a listing with sizes.
func (v Volume) Names(dir string) (names []string, err error) {
	if s, ok := v.System.(nameLister); ok {
		return s.Names(dir)
	}
	all, err := v.List(dir)
	for _, e := range all {
		names = append(names, e.Name)
	}
	return names, err
}

// Names returns the names in a directory.
func (OS) Names(dir string) (names []string, err error) {
	all, err := os.ReadDir(dir)
	for _, e := range all {
		names = append(names, e.Name())
	}
	return names, err
}

// Usage is like Stat, but Size is the space that the entry takes on disk. On a System without that method it is Stat.
func (v Volume) Usage(path string) (Entry, error) {
	if s, ok := v.System.(usageReporter); ok {
		return s.Usage(path)
	}
	return v.Stat(filepath.Clean(path))
}

// Usage describes an entry as du counts it. It follows a link only if the path ends with a separator.
func (OS) Usage(path string) (Entry, error) {
	info, err := os.Lstat(path)
	if err != nil {
		return Entry{}, err
	}
	return Entry{info.Name(), allocated(info), info.IsDir()}, nil
}
