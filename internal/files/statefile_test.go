package files_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/testing/simdisk"
)

type fact struct {
	Format int `json:"format"`
	Number int `json:"number"`
}

func TestStateFileRespondsAsDeclared(t *testing.T) {
	type strike func(disk *simdisk.BadDisk, path string)
	writing := func(text string) strike {
		return func(_ *simdisk.BadDisk, path string) { os.WriteFile(path, []byte(text), 0o600) }
	}
	for name, c := range map[string]struct {
		strike  strike
		damaged bool // otherwise the file may be intact
	}{
		"wrong checksum": {writing(`{"format":3,"number":7,"check":"00000000"}`), true},
		"wrong type":     {writing(`{"format":1,"number":"7"}`), true},
		"bad sector":     {func(disk *simdisk.BadDisk, path string) { disk.Spoil(path, 0) }, true},
		"newer":          {writing(string(files.Seal([]byte(`{"format":2,"number":"7"}`)))), false},
		"unreadable":     {func(_ *simdisk.BadDisk, path string) { os.Remove(path); os.Mkdir(path, 0o700) }, false},
	} {
		for response, fails := range map[files.DamageResponse]bool{files.Refuse: true, files.Rebuild: !c.damaged, files.Ignore: false} {
			synctest.Test(t, func(t *testing.T) {
				disk, path := &simdisk.BadDisk{System: files.OS{}}, filepath.Join(t.TempDir(), "fact")
				f := files.StateFile[fact]{Disk: files.On(disk), Path: path, CopyPath: path + ".copy", Format: 1, OnDamage: response}
				if err := f.Save(fact{1, 7}); err != nil {
					t.Fatal(err)
				}
				c.strike(disk, path)
				if got, err := f.Load(nil); (got.Value.Number == 7 && got.Damage != nil && err == nil) != c.damaged {
					t.Errorf("%s, response %d, with a copy: got %+v, %v", name, response, got, err)
				}
				f.CopyPath = ""
				if got, err := f.Load(nil); got.Found || got.Value != (fact{}) || (err != nil) != fails || (got.Damage == nil) != fails {
					t.Errorf("%s, response %d: got %+v, %v", name, response, got, err)
				}
			})
		}
	}
}

func TestStateFilesKeepTheirFormat(t *testing.T) {
	object, _ := files.StateFile[fact]{Newline: true}.Encode(fact{1, 7})
	raw, _ := files.StateFile[[]byte]{}.Encode([]byte("123456789"))
	if string(object) != `{"format":1,"number":7,"check":"351990fa"}`+"\n" || string(raw) != "123456789\xcb\xf4\x39\x26" {
		t.Errorf("got %q and %q", object, raw)
	}
}

func FuzzStateFile(f *testing.F) {
	f.Add(files.Seal([]byte(`{"format":1,"number":7}`)))
	f.Fuzz(func(t *testing.T, content []byte) {
		_, objectErr := files.StateFile[fact]{Format: 1}.Decode(content)
		_, rawErr := files.StateFile[[]byte]{}.Decode(content)
		for _, err := range []error{objectErr, rawErr} {
			if err != nil && !errors.Is(err, files.ErrDamaged) && !errors.Is(err, files.ErrNewerFormat) {
				t.Error(err)
			}
		}
	})
}
