//go:build go1.27

package squalltest

import (
	"path/filepath"
	"slices"
	"testing"
)

func TestEnvironmentOverridesSeeds(t *testing.T) {
	for _, test := range []struct {
		seed, seeds  string
		first, count uint64
	}{
		{"", "", 0, 20},
		{"0x11", "", 17, 1},
		{"", "3", 0, 3},
		{"17", "3", 17, 3},
		// A count of 0 means that the variables are invalid.
		{"soon", "", 0, 0},
		{"", "0", 0, 0},
	} {
		env := map[string]string{"SQUALL_SEED": test.seed, "SQUALL_SEEDS": test.seeds}
		first, count, err := selectSeeds(20, func(name string) string { return env[name] })
		if first != test.first || count != test.count || (err != nil) != (count == 0) {
			t.Errorf("%v: got %d, %d, %v", env, first, count, err)
		}
	}
}

func TestTrackSourcesIncludesDependencies(t *testing.T) {
	paths, err := trackSources(".")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{".", "../go.mod", "../overlay", "../overlay/runtime.go.txt"} {
		if path, _ := filepath.Abs(name); !slices.Contains(paths, path) {
			t.Errorf("%s is missing from %q", path, paths)
		}
	}
}
