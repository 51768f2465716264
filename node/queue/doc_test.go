package queue

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestPackageCommentMapsEveryFile(t *testing.T) {
	doc, err := os.ReadFile("doc.go")
	if err != nil {
		t.Fatal(err)
	}
	sources, _ := filepath.Glob("*.go")
	parts, _ := filepath.Glob("internal/*")
	for _, path := range append(sources, parts...) {
		if path == "doc.go" || strings.HasSuffix(path, "_test.go") {
			continue
		}
		subject, _, _ := strings.Cut(strings.TrimSuffix(filepath.Base(path), ".go"), "_")
		if !strings.Contains(string(doc), "//\t"+subject+"  ") {
			t.Errorf("doc.go has no row for %s", path)
		}
	}
}
