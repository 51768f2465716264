package users

import (
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/testing/wiretest"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// alone returns the keeper of a node that reaches no other. Its users file has the admin root and the viewer vera.
func alone(t testing.TB, dir string) *Replicator {
	log, file := slog.New(slog.DiscardHandler), filepath.Join(t.TempDir(), "users")
	os.WriteFile(file, []byte("secret "+strings.Repeat("x", 32)+"\nuser root admin -\nuser vera viewer -\n"), 0o600)
	inForce, err := access.OpenUsers(file, log)
	if err != nil {
		t.Fatal(err)
	}
	r := registry.New(registry.Options{ID: strings.Repeat("a", 32), Log: log}, nil)
	r.SetNode(registry.Node{Name: "a"})
	return New(Options{
		Users: inForce, Peers: peers.New(nil, r), Registry: r, Synced: func(<-chan struct{}) bool { return true },
		Disk: files.On(nil), Dir: dir, Log: log,
	})
}

func changeOf(verb, name string) (c api.UserChange, token string) {
	token, login := access.NewToken()
	return api.UserChange{Verb: verb, User: api.User{Name: name, Role: "viewer", Login: login.Way}, Hash: login.Hash}, token
}

// do makes changes of anna, and returns the token of the last one.
func do(t *testing.T, k *Replicator, verbs string) (token string) {
	t.Helper()
	for verb := range strings.FieldsSeq(verbs) {
		var c api.UserChange
		c, token = changeOf(verb, "anna")
		if _, err := k.Change(t.Context(), c); err != nil {
			t.Fatal(verb, err)
		}
	}
	return token
}

func TestEditsOnBothSidesOfASplit(t *testing.T) {
	for _, c := range []struct{ before, wins, loses string }{
		{"create", "delete", ""},
		{"create", "delete", "set set replace replace"},
		{"", "create delete", "create replace"},
		{"create", "replace", "set set"},
		{"create", "delete create", "replace replace"},
	} {
		a, b := alone(t, t.TempDir()), alone(t, t.TempDir())
		do(t, a, c.before)
		b.store.merge(a.store.all()...)
		token := do(t, a, c.wins)
		do(t, b, c.loses)
		a.store.merge(b.store.all()...)
		b.store.merge(a.store.all()...)
		right := b.o.Users.ByToken(token) != nil
		if strings.HasSuffix(c.wins, "delete") {
			right = b.o.Users.Source("anna") == access.Nowhere
		}
		if !right || a.o.Users.Digest() != b.o.Users.Digest() {
			t.Errorf("%+v: got %+v and %+v", c, a.store.all(), b.store.all())
		}
	}
}

func TestWhichNamesAVerbTakes(t *testing.T) {
	k := alone(t, t.TempDir())
	for _, step := range []struct {
		verb, name string
		want       error
	}{
		{"delete", "root", errAdminOfFile}, {"replace", "root", errAdminOfFile},
		{"create", "vera", errExists}, {"set", "vera", errInFile}, {"delete", "vera", nil}, {"delete", "vera", nil},
		{"set", "vera", access.ErrNoUser}, {"create", "vera", nil}, {"create", "vera", errExists},
		{"delete", "anna", access.ErrNoUser}, {"create", "a node", access.ErrBadName}, {"", "anna", errVerb},
	} {
		c, _ := changeOf(step.verb, step.name)
		if _, err := k.Change(t.Context(), c); !errors.Is(err, step.want) {
			t.Errorf("%+v: got %v", step, err)
		}
	}
}

func TestAChangeThatCannotBeSavedIsInForceAndSavedLater(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "missing")
	k := alone(t, dir)
	c, _ := changeOf("delete", "vera")
	report, err := k.Change(t.Context(), c)
	if err != nil || report.Nodes != 0 || len(report.Missing) != 1 || k.o.Users.ByName("vera") != nil {
		t.Fatalf("got %+v, %v", report, err)
	}
	os.Mkdir(dir, 0o700)
	k.store.flush()
	restarted := alone(t, dir)
	if err := restarted.Load(); err != nil || restarted.o.Users.ByName("vera") != nil {
		t.Errorf("she is back after a restart: %v", err)
	}
}

func TestOnlyTheFileOfALaterReleaseStopsAStart(t *testing.T) {
	for content, stops := range map[string]bool{`{"format":2,"records":7}`: true, `{"form`: false} {
		k := alone(t, t.TempDir())
		os.WriteFile(k.store.file.Path, []byte(content), 0o600)
		if err := k.Load(); (err != nil) != stops {
			t.Errorf("%s: got %v", content, err)
		}
	}
}

func TestNothingTravelsOverOpenLinks(t *testing.T) {
	k := alone(t, t.TempDir())
	do(t, k, "create")
	records, _ := k.answerFetch(t.Context(), peers.None{})
	k.answerPush(t.Context(), record{User: api.User{Name: "bob", Role: "admin", Login: "proxy"}})
	if records != nil || k.o.Users.ByName("bob") != nil {
		t.Errorf("it gave %v, and has %v", records, k.store.all())
	}
}

const storedRecord = `{"name":"a","role":"viewer","login":"token","grants":["view=b"],"hash":"c","life":1,"removed":true,"logins":2,"edits":3}`

func TestUsersKeepTheirFormat(t *testing.T) {
	r := record{api.User{Name: "a", Role: "viewer", Login: "token", Grants: []string{"view=b"}}, "c", 1, true, 2, 3}
	wiretest.JSON(t, ack{r, "d"}, `{"record":`+storedRecord+`,"problem":"d"}`)
	wiretest.JSON(t, savedRecords{1, []record{r}}, `{"format":1,"records":[`+storedRecord+`]}`)
	wiretest.Constants(t, map[string]string{"users": fetchCall.Name, "user": pushCall.Name, "u": string(registry.UsersNote)})
}

func TestLogoutsKeepTheirFormat(t *testing.T) {
	wiretest.JSON(t, savedLogouts{1, access.Logouts{"a": {2, 3}}}, `{"format":1,"sessions":{"a":[2,3]}}`)
	wiretest.Constants(t, map[string]string{"logouts": fetchLogoutsCall.Name, "logout": pushLogoutCall.Name, "o": string(registry.LogoutsNote)})
}

func FuzzRecords(f *testing.F) {
	f.Add(storedRecord, `{"name":"a","role":"admin","login":"proxy"}`)
	f.Fuzz(func(t *testing.T, first, second string) {
		var a, b record
		json.Unmarshal([]byte(first), &a)
		json.Unmarshal([]byte(second), &b)
		if differ := string(a.text()) != string(b.text()); differ != (a.beats(b) != b.beats(a)) {
			t.Errorf("nodes would not agree on one of %+v and %+v", a, b)
		}
		if account, err := b.account(); err == nil && account.Count() == 0 {
			t.Errorf("%+v is an account without rights", b)
		}
	})
}
