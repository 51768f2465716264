package access

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
)

// rootAndAnna returns the users of a file with an admin and a viewer.
func rootAndAnna(t *testing.T) *Users {
	path := filepath.Join(t.TempDir(), "users")
	AddUser(path, "root", Admin, "")
	AddUser(path, "anna", Viewer, "")
	u, err := OpenUsers(path, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return u
}

func TestTheMeshOverrulesTheFileExceptItsAdmins(t *testing.T) {
	u := rootAndAnna(t)
	before := u.Digest()
	u.SetMesh(map[string]*Account{"root": nil, "anna": nil})
	if u.ByName("root") == nil || u.ByName("anna") != nil || !slices.Equal(u.Overruled(), []string{"anna"}) || u.Digest() == before {
		t.Errorf("got %d accounts and %v overruled, want only root and another digest", len(u.List()), u.Overruled())
	}
	anna, _ := NewAccount("anna", Login{Way: WithProxy}, Viewer)
	root, _ := NewAccount("root", Login{Way: WithProxy}, Viewer)
	u.SetMesh(map[string]*Account{"root": root, "anna": anna})
	if u.ByName("root").Role != Admin || u.Source("anna") != TheMesh || u.Digest() != before {
		t.Error("want the same accounts in force as at first, with anna from the mesh")
	}
}

func TestOnlyAdminsOfTheFileLogInDuringAHold(t *testing.T) {
	for _, learnt := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			u := rootAndAnna(t)
			u.Hold()
			if u.ByName("root") == nil || u.ByToken(u.NodeToken()) == nil {
				t.Error("an admin is locked out")
			}
			anna, bob := make(chan *Account), make(chan *Account)
			go func() { anna <- u.ByName("anna") }()
			go func() { bob <- u.ByName("bob") }()
			synctest.Wait()
			added, _ := NewAccount("bob", Login{Way: WithProxy}, Viewer)
			u.SetMesh(map[string]*Account{"anna": nil, "bob": added})
			u.Release(learnt)
			if a, b := <-anna, <-bob; a != nil || (b != nil) != learnt {
				t.Errorf("learnt %v: got %v for the removed user and %v for the new one", learnt, a, b)
			}
		})
	}
}

func TestEditsOfTheFileAtOnceAreAllKept(t *testing.T) {
	u := rootAndAnna(t)
	var edits sync.WaitGroup
	for i := range 6 {
		edits.Go(func() { AddUser(u.path, fmt.Sprint("user", i), Viewer, "") })
	}
	Remove(u.path, "anna")
	edits.Wait()
	u.Reload()
	if len(u.List()) != 7 || u.ByName("anna") != nil {
		t.Errorf("got %d accounts, want 7 without anna", len(u.List()))
	}
}
