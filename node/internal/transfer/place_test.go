package transfer

import (
	"os"
	"strings"
	"testing"
)

func TestManualShowsTheForwardingTable(t *testing.T) {
	words := map[verdict]string{yes: "yes", ifNearlyEmpty: "up to a tenth", no: "no"}
	var table strings.Builder
	for _, row := range forwarding {
		table.WriteString("| " + row.kind + " |")
		for _, v := range row.verdicts {
			table.WriteString(" " + words[v] + " |")
		}
		table.WriteString("\n")
	}
	page, err := os.ReadFile("../../../docs/appendix/mesh.md")
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(strings.ReplaceAll(string(page), "\r", ""), "---|\n"+table.String()+"\n") {
		t.Errorf("the manual lacks this table:\n%s", &table)
	}
}
