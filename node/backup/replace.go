package backup

import (
	"errors"
	"io"
	"slices"
)

// MayReplace returns an error if the new backup s must not overwrite a file: the file is of another mesh, or it is
// complete and s is not. A file that is empty, damaged or no backup may always be replaced. s must come from Take.
func (s *Summary) MayReplace(file io.ReadSeeker) error {
	head, _, _ := Read(file, func(Batch) error { return io.EOF }) // stops at the first batch; Verify reports errors
	sameMesh := (head.Mesh != "" && head.Mesh == s.Mesh) || slices.Contains(s.members, head.Node)
	if sameMesh && len(s.Gaps) == 0 {
		return nil
	}
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	old, err := Verify(file)
	switch {
	case errors.Is(err, ErrNotABackup), errors.Is(err, ErrCutOff), errors.Is(err, ErrDamaged):
		return nil
	case err != nil:
		return err
	case len(old.Topics)+len(old.Policies) == 0:
		return nil
	case len(s.Gaps) > 0 && len(old.Gaps) == 0:
		return errors.New("it is complete, and the new backup is not: " + s.Gaps[0])
	case sameMesh, head.Node == "" && s.resembles(old): // a file that names no node is judged by its contents
		return nil
	}
	return errors.New("it is a backup of another mesh, or this one has lost its data")
}
