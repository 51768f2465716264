package admin

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/admin/internal/audit"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// fill sets all exported fields below v, with text in each string.
func fill(v reflect.Value, text string) {
	switch value := v.Addr().Interface().(type) {
	case *time.Time:
		*value = time.Unix(1, 0)
	case *bool:
		*value = true
	default:
		switch kind := v.Kind(); {
		case kind == reflect.String:
			v.SetString(text)
		case v.CanInt():
			v.SetInt(1)
		case kind == reflect.Map:
			v.Set(reflect.ValueOf(map[string]string{text: text}).Convert(v.Type()))
		case kind == reflect.Slice:
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
			fill(v.Index(0), text)
		case kind == reflect.Struct:
			for i := range v.NumField() {
				if v.Field(i).CanSet() {
					fill(v.Field(i), text)
				}
			}
		}
	}
}

func TestActionKeepsExactlyTheFieldsOfItsKind(t *testing.T) {
	for _, variant := range anyAction.Variants {
		var act Action
		fill(reflect.ValueOf(&act).Elem(), "x")
		act.Kind = Kind(variant.Value)
		act.clearUnused()
		text, _ := json.Marshal(act)
		want := strings.Fields("kind nodes " + variant.Required + " " + variant.Optional + keepIf(act.Kind.isOnJob(), " name"))
		for field := range reflect.TypeFor[Action]().Fields() {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			if strings.Contains(string(text), `"`+name+`":`) != slices.Contains(want, name) {
				t.Errorf("got %s, want the fields %v", text, want)
			}
		}
	}
}

func TestEveryTextOfAnEntryIsBounded(t *testing.T) {
	var e AuditEntry
	fill(reflect.ValueOf(&e).Elem(), strings.Repeat("x", 2*maxActionEntryBytes))
	once := e.bounded()
	if size := len(encodeLines(once)); size > maxActionEntryBytes || !reflect.DeepEqual(once, once.bounded()) {
		t.Errorf("the entry has %d bytes, or changes with each start", size)
	}
}

// grownEntry returns an action with unused fields of some size, as 0.11.0 has stored it.
func grownEntry(size int) AuditEntry {
	text := strings.Repeat("private<", size/8)
	act := Action{Kind: DeletePolicy, Pattern: "orders", Topic: text, Name: "private", Unset: make([]string, size/16)}
	return AuditEntry{When: time.Unix(1, 0), Who: "anna", Via: "old", Action: act, Result: Result{Action: act, OK: true, Summary: "removed"}}
}

func wantShrunk(t *testing.T, got []AuditEntry) {
	t.Helper()
	i := slices.IndexFunc(got, func(e AuditEntry) bool { return e.Who == "anna" && e.Action.Pattern == "orders" && e.Result.OK })
	if text := encodeLines(got...); i < 0 || bytes.Contains(text, []byte("private")) {
		t.Errorf("got %.500s, want the action without its unused fields", text)
	}
}

func TestGrownLogIsReadInLittleMemoryAndShrinks(t *testing.T) {
	file, line := filepath.Join(t.TempDir(), "audit"), encodeLines(grownEntry(1<<20))
	if err := os.WriteFile(file, line, 0o600); err != nil {
		t.Fatal(err)
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	l := openAudit(t, file)
	runtime.ReadMemStats(&after)
	if took := after.TotalAlloc - before.TotalAlloc; took > uint64(len(line)) {
		t.Errorf("a line of %d bytes took %d", len(line), took)
	}
	wantShrunk(t, l.All())
	if left, _ := os.ReadFile(file); len(left) > maxEntryBytes {
		t.Errorf("the file still has %d bytes", len(left))
	}
	wantShrunk(t, openAudit(t, file).All())
}

func TestGrownEntriesOfAnOlderNodeAreCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, a := newLoggedFleet(2)
		f.logs[f.address(1)].audit.Add(grownEntry(20_000))
		all, _ := f.merge(t, a, 51, 50)
		wantShrunk(t, all.Entries)
		a.KeepCopies(encodeLines(grownEntry(20_000)))
		wantShrunk(t, a.copies.All())
	})
}

func FuzzJSONCutter(f *testing.F) {
	f.Add(`a"\<é],`, uint16(3000), uint16(1))
	f.Add("}\n", uint16(1), uint16(500))
	f.Fuzz(func(t *testing.T, part string, repeats, count uint16) {
		_ = new(auditAnswer).ReadStream(strings.NewReader(part))
		if len(part)*int(repeats)*(1+int(count)) > 1<<20 {
			return
		}
		text := strings.Repeat(strings.ToValidUTF8(part, ""), int(repeats))
		sent := Action{IDs: slices.Repeat([]string{text}, int(count)), Policy: map[string]string{}, Name: "last"}
		for i := range count {
			sent.Policy[fmt.Sprint(i)] = text
		}
		whole, _ := json.Marshal(sent)
		cutter := &audit.Cutter{In: iotest.HalfReader(bytes.NewReader(whole))}
		cut, _ := io.ReadAll(cutter)
		var got Action
		if err := json.Unmarshal(cut, &got); err != nil || got.Name != sent.Name || cutter.HasCut == bytes.Equal(cut, whole) {
			t.Fatalf("got %.200s, %v", cut, err)
		}
		if len(got.IDs) != min(int(count), audit.MaxStringRun) || len(got.Policy) != min(int(count), audit.MaxStringRun/2) {
			t.Errorf("got %d and %d of %d elements", len(got.IDs), len(got.Policy), count)
		}
		for _, id := range got.IDs {
			if len([]rune(id)) > maxEntryBytes || (len(text) <= maxEntryBytes && id != text) {
				t.Fatalf("%d bytes became %d", len(text), len(id))
			}
		}
	})
}

func TestCopyHasTheIDThatItsNodeHides(t *testing.T) {
	e := AuditEntry{Via: "n2", Action: Action{Kind: CancelJob, Topic: "t", Name: "id"}}
	viewer := WithUser(t.Context(), User{Principal: access.Principal{Role: Viewer}})
	all := Audit{Entries: hideJobs(viewer, []AuditEntry{e})}
	if all.addCopies([]AuditEntry{e}); len(all.Entries) != 1 || all.Entries[0].Action.Name != "id" {
		t.Errorf("got %+v", all.Entries)
	}
}

func TestLargeHistoriesPushOutOnlyEachOther(t *testing.T) {
	c, node := &newFakeFleet(1, nil).admin().lastKnown, new(member)
	store := func(target string, series int) {
		h := &api.History{Series: slices.Repeat([]api.Series{{Depth: make([]int64, 360)}}, series)}
		c.storeHistory(reply[api.History]{member: node, value: h}, target)
	}
	store("small", 1)
	for i := range 5 {
		store(fmt.Sprint(i), 500)
	}
	if small := c.storeHistory(reply[api.History]{member: node, err: http.ErrServerClosed}, "small"); small == nil || len(c.histories) != 2 {
		t.Errorf("%d histories are stored, and the small one is %v", len(c.histories), small)
	}
}
