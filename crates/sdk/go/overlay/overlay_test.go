//go:build go1.27

package overlay

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestOnlyOneReleaseIsSupported(t *testing.T) {
	for version, want := range map[string]bool{"go1.27": true, "go1.27.5": true, "go1.26.8": false, "go1.270": false, "devel": false} {
		if isSupported(version) != want {
			t.Errorf("isSupported(%q) = %v", version, !want)
		}
	}
}

func TestChangedRuntimeIsReported(t *testing.T) {
	goroot := t.TempDir()
	path := filepath.Join(goroot, "src", "runtime", "proc.go")
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte("package runtime"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := write(goroot, t.TempDir()); err == nil || !strings.Contains(err.Error(), "once in "+path) {
		t.Errorf("got %v", err)
	}
}

func TestCallersTagsAreKept(t *testing.T) {
	got := withTags([]string{"-tags", "a", "-o", "x", "-tags=b", "."})
	if !slices.Equal(got, []string{"-tags=faketime,squall,a,b", "-o", "x", "."}) {
		t.Errorf("got %q", got)
	}
}
