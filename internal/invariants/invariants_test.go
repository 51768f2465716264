package invariants

import "testing"

func TestAgreeReportsASecondValue(t *testing.T) {
	var reports []string
	defer Handle(func(what string) { reports = append(reports, what) })()
	defer Forget()
	Agree("a", "1")
	Agree("a", "1")
	Agree("b", "2")
	Agree("a", "2")
	if len(reports) != 1 || reports[0] != "a is 2 here, and 1 elsewhere" {
		t.Errorf("reported %q", reports)
	}
}
