package access

import (
	"reflect"
	"testing"
	"testing/synctest"
	"time"
)

func logOut(u *Users, cookie string, now time.Time) {
	u.SetLogouts(u.Logouts().With(u.LogoutOf(cookie, now), now))
}

func TestALogoutEndsOnlyItsSession(t *testing.T) {
	users, _ := testUsers(t)
	now := time.Now()
	logIn := func() string { return users.ByName("anna").Session(now.Add(SessionLife)) } // all in the same second
	before, ended := logIn(), logIn()
	logOut(users, ended, now)
	logOut(users, "YW5uYXw5OTk5OTk5OTk5fHg", now) // a wrong signature
	if users.BySession(ended, now) != nil || users.BySession(before, now) == nil || users.BySession(logIn(), now) == nil {
		t.Error("want her other sessions to stay, and this one to end")
	}
	if got := users.Logouts(); len(got["anna"]) != 1 || len(got.With(nil, now.Add(SessionLife))) != 0 {
		t.Errorf("got %v, want one logout until the session expires", got)
	}
}

func TestLogoutsAreBoundedAndBringNoSessionBack(t *testing.T) {
	users, _ := testUsers(t)
	now := time.Now()
	logIn := func(second int) string {
		return users.ByName("anna").Session(now.Add(time.Hour + time.Duration(second)*time.Second))
	}
	var ended []string
	var halves [2]Logouts
	for i := range maxLogouts + 50 {
		ended = append(ended, logIn(i))
		halves[i%2] = halves[i%2].With(users.LogoutOf(ended[i], now), now)
	}
	users.SetLogouts(halves[0].With(halves[1], now))
	if all := users.Logouts(); len(all["anna"]) != maxLogouts || !reflect.DeepEqual(all, halves[1].With(halves[0], now)) {
		t.Errorf("%d logouts are kept, or the order of a merge matters", len(all["anna"]))
	}
	for i, cookie := range ended {
		if users.BySession(cookie, now) != nil {
			t.Fatalf("session %d is back", i)
		}
	}
	if users.BySession(logIn(maxLogouts), now) == nil {
		t.Error("a recent session has ended too")
	}
}

func TestAnAdminsOldSessionWaitsForTheLogoutsThatANodeMissed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		users, _ := testUsers(t)
		anna := users.ByName("anna")
		old := anna.Session(time.Now().Add(time.Hour))
		users.Hold()
		time.Sleep(2 * time.Second)
		if users.BySession(anna.Session(time.Now().Add(SessionLife)), time.Now()) == nil {
			t.Error("an admin of the file cannot log in during the start")
		}
		go func() {
			time.Sleep(time.Second)
			logOut(users, old, time.Now())
			users.Release(true)
		}()
		if users.BySession(old, time.Now()) != nil {
			t.Error("the session works until the node has learnt of its end")
		}
		time.Sleep(time.Second)
	})
}
