//go:build go1.27

package squall_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Go selects the highest version that any module asks for, so a requirement of the SDK that is newer
// than the library's own would upgrade the module under test.
func TestSDKDoesNotUpgradeTheModuleUnderTest(t *testing.T) {
	sdk, err := filepath.Abs(".")
	if err != nil {
		t.Fatal(err)
	}
	// tidy returns the lines of a module's go.mod after "go mod tidy".
	tidy := func(requirements, imports string) []string {
		dir := t.TempDir()
		for name, text := range map[string]string{
			"go.mod":  "module service\ngo 1.20\nrequire github.com/hashicorp/raft v1.7.0\n" + requirements,
			"main.go": "package main\nimport _ \"github.com/hashicorp/raft\"\n" + imports,
		} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if output, err := exec.Command("go", "-C", dir, "mod", "tidy").CombinedOutput(); err != nil {
			t.Fatalf("go mod tidy: %v\n%s", err, output)
		}
		text, err := os.ReadFile(filepath.Join(dir, "go.mod"))
		if err != nil {
			t.Fatal(err)
		}
		return strings.Split(strings.NewReplacer("require ", "", "\t", "").Replace(string(text)), "\n")
	}
	after := tidy(fmt.Sprintf("require squall v0.0.0\nreplace squall => %q\n", sdk), `import _ "squall/hashiraft"`)
	for _, line := range tidy("", "") {
		if !slices.Contains(after, line) {
			t.Errorf("adding the SDK changed the line %q in go.mod:\n%s", line, strings.Join(after, "\n"))
		}
	}
}
