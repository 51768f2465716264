package server

import "github.com/nsqmesh/nsqmesh/internal/files"

// diskFigures describes the file system of a data directory. A negative figure is unknown.
type diskFigures struct {
	// free and total are in bytes.
	free, total int64

	freeInodes int64
}

var unknownDisk = diskFigures{-1, -1, -1}

// lacksInodesFor reports whether the file system is known to have no room for some more files.
func (d diskFigures) lacksInodesFor(files int64) bool {
	return d.freeInodes >= 0 && d.freeInodes < files
}

// identifyVolume finds out what kind of file system the data directory is on, and which one.
func (s *Server) identifyVolume() {
	if _, simulated := s.volume.(files.Simulated); simulated {
		return
	}
	s.volumeID = volumeID(s.opts.DataPath)
	if commit := committerOf(s.opts.DataPath); commit != nil {
		s.disk.SetLate(commit, s.diskMonitor.Written, existsIn(s.opts.DataPath, dataMarker))
	}
}

// diskFigures asks the node's disk once, which may take long on a network volume.
func (s *Server) diskFigures() diskFigures {
	simulated, ok := s.volume.(files.Simulated)
	if !ok {
		return figuresOf(s.opts.DataPath)
	}
	d := unknownDisk
	d.free, d.total = simulated.Space()
	return d
}

// diskSpace returns the available and total bytes of the node's disk, or -1 if they are unknown.
func (s *Server) diskSpace() (free, total int64) {
	d := s.diskFigures()
	return d.free, d.total
}
