//go:build go1.27

// Package observer builds Go programs with an observed copy of etcd-io/raft.
//
// The copy reports Raft events when the program runs as a server in Squall, and otherwise behaves
// like the original. It consists of the program's own version of the library, a few inserted calls,
// and the files in the directory _library. It exists only in an overlay for "go build", so no file of
// the program or the library is modified.
package observer

import (
	"bytes"
	"cmp"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

//go:embed _library/*.go
var library embed.FS

// supportedSeries lists the series that the observer supports for each import path of the library.
var supportedSeries = map[string][]string{
	"go.etcd.io/etcd/raft/v3": {"3.5"},
	"go.etcd.io/raft/v3":      {"3.6", "3.7"},
}

// copyRoot is the directory in which the copy appears to be. It never exists, and it is the same for
// every build, so that the binary and its schedules are reproducible.
const copyRoot = "/squall-observed"

// A patch changes one line of the library, so stack traces keep their line numbers.
type patch struct {
	file string
	// pattern is a regular expression that must match exactly once.
	pattern     string
	replacement string
}

// prepend returns a patch that inserts code at the start of the declaration that begins with header.
func prepend(file, header, code string) patch {
	return patch{file, `(?m)^` + regexp.QuoteMeta(header) + `.*\{$`, "$0 " + code}
}

// redirect returns a patch that replaces a call, for the hooks that need its result.
func redirect(file, call, replacement string) patch {
	return patch{file, regexp.QuoteMeta(call), replacement}
}

var patches = []patch{
	// Start an observer for each node of the selected group.
	prepend("raft.go", "type Config struct", "squallGroup string"),
	prepend("log.go", "type raftLog struct", "squall *squallObserver"),
	redirect("rawnode.go", "newRaft(config)", "squallNewRaft(config)"),
	prepend("bootstrap.go", "func (rn *RawNode) Bootstrap(", "rn.raft.raftLog.squall.bootstrapping()"+
		"; defer rn.raft.raftLog.squall.bootstrapped()"),

	// Follow its state. In the 3.5 series, a sole voter campaigns and wins within one step.
	prepend("raft.go", "func (r *raft) Step(", "defer r.raftLog.squall.stepped()"),
	prepend("raft.go", "func (r *raft) becomeLeader(", "r.raftLog.squall.stepped()"),
	prepend("raft.go", "func (r *raft) switchToConfig(", "defer r.raftLog.squall.reconfigured()"),
	prepend("log.go", "func (l *raftLog) append(", "l.squall.appending(ents)"),
	prepend("log.go", "func (l *raftLog) restore(", "l.squall.restoring(squallSnapshotID(s))"),

	// Follow each Ready through the application.
	redirect("rawnode.go", "rn.readyWithoutAccept()", "rn.squallReady()"),
	redirect("node.go", "rn.readyWithoutAccept()", "rn.squallReady()"),
	prepend("storage.go", "type MemoryStorage struct", "squall *squallObserver"),
	prepend("storage.go", "func (ms *MemoryStorage) Append(", "ms.squall.appendedToStorage()"),
	prepend("rawnode.go", "func (rn *RawNode) Advance(", "rn.raft.raftLog.squall.advancing()"),
}

// goPackage is the part of the output of "go list" that describes a package.
type goPackage struct {
	ImportPath string
	Dir        string
	Standard   bool
	GoFiles    []string
	CgoFiles   []string
	Module     goModule
}

// goModule describes the module of a package, and its replacement if it has one.
type goModule struct {
	Path, Version string
	Replace       *goModule
}

// version returns the version that is built. A fork's own versions say nothing about its series, so it
// counts as the version that it replaces.
func (m goModule) version() string {
	if m.Replace != nil && m.Replace.Path == m.Path {
		return m.Replace.Version
	}
	return m.Version
}

// Build runs "go build" in dir with an observed copy of the library. The arguments are those of
// "go build", such as "-o", "server", "./cmd/server". It returns a sentence about what is observed.
//
// It fails if the program doesn't use exactly one supported version of the library. If the build
// fails, the error includes the compiler's output.
func Build(dir string, args ...string) (string, error) {
	var env goEnv
	output, err := runGo(dir, "env", "-json", "GOFLAGS", "GOMOD", "GOMODCACHE", "GOWORK")
	if err == nil {
		err = json.Unmarshal(output, &env)
	}
	if err != nil {
		return "", err
	}
	flags := append(strings.Fields(env.GOFLAGS), args...)
	if overlay, _ := cutFlag(flags, "overlay"); overlay != "" {
		return "", errors.New("cannot use -overlay, because the observed library is an overlay itself")
	}

	packages, err := listPackages(dir, args)
	if err != nil {
		return "", err
	}
	raft, series, err := findLibrary(packages)
	if err != nil {
		return "", err
	}
	reportsWrites, err := callsPersisted(packages)
	if err != nil {
		return "", err
	}
	changed, err := observe(raft.Dir, series, reportsWrites)
	if err != nil {
		return "", fmt.Errorf("cannot observe %s %s: %w", raft.ImportPath, raft.Module.version(), err)
	}

	// Go refuses to overlay files in the module cache, so move the library out of it. A vendored
	// library or a local fork can stay where it is.
	files := overlay{}
	root := raft.Dir
	if strings.HasPrefix(raft.Dir, filepath.Clean(env.GOMODCACHE)+string(filepath.Separator)) {
		root = filepath.Join(copyRoot, raft.ImportPath)
		if err := files.addCopy(raft.Dir, root); err != nil {
			return "", err
		}
		modFile, _ := cutFlag(flags, "modfile")
		if err := files.addReplacement(dir, env, modFile, raft.ImportPath+"="+root); err != nil {
			return "", err
		}
	}
	for name, source := range changed {
		files[filepath.Join(root, name)] = source
	}
	if err := files.build(dir, args); err != nil {
		return "", err
	}

	source := "MemoryStorage.Append"
	if reportsWrites {
		source = "SquallPersisted"
	}
	return fmt.Sprintf("observing %s %s; a write counts as durable at %s", raft.ImportPath, raft.Module.version(), source), nil
}

// goEnv is the part of the output of "go env" that locates the program's modules.
type goEnv struct{ GOFLAGS, GOMOD, GOMODCACHE, GOWORK string }

// runGo runs the go command in dir, and returns its standard output.
func runGo(dir string, args ...string) ([]byte, error) {
	var stderr bytes.Buffer
	command := exec.Command("go", args...)
	command.Dir = dir
	command.Stderr = &stderr
	output, err := command.Output()
	if err != nil {
		return nil, fmt.Errorf("go %s failed: %w\n%s", args[0], err, bytes.TrimSpace(stderr.Bytes()))
	}
	return output, nil
}

// cutFlag returns the last value of a flag, and the other arguments.
func cutFlag(args []string, name string) (value string, rest []string) {
	for i := 0; i < len(args); i++ {
		flag, inline, hasValue := strings.Cut(args[i], "=")
		switch {
		case flag != "-"+name && flag != "--"+name:
			rest = append(rest, args[i])
		case hasValue:
			value = inline
		case i+1 < len(args):
			i++
			value = args[i]
		}
	}
	return value, rest
}

// listPackages returns every package that "go build" would compile with these arguments.
func listPackages(dir string, args []string) ([]goPackage, error) {
	_, args = cutFlag(args, "o")
	output, err := runGo(dir, append([]string{"list", "-deps", "-json"}, args...)...)
	if err != nil {
		return nil, err
	}

	var packages []goPackage
	for decoder := json.NewDecoder(bytes.NewReader(output)); ; {
		var pkg goPackage
		if err := decoder.Decode(&pkg); err == io.EOF {
			return packages, nil
		} else if err != nil {
			return nil, fmt.Errorf("cannot read the output of go list: %w", err)
		}
		packages = append(packages, pkg)
	}
}

// findLibrary returns the library's package and its series, such as "3.6".
func findLibrary(packages []goPackage) (goPackage, string, error) {
	const supported = "the observer supports go.etcd.io/etcd/raft/v3 3.5, and go.etcd.io/raft/v3 3.6 and 3.7"

	var found []goPackage
	for _, pkg := range packages {
		if supportedSeries[pkg.ImportPath] != nil {
			found = append(found, pkg)
		}
	}
	if len(found) == 0 {
		return goPackage{}, "", errors.New("the program imports no supported version of etcd-io/raft; " + supported)
	}
	if len(found) > 1 {
		return goPackage{}, "", fmt.Errorf("the program imports both %s and %s, but only one can be observed",
			found[0].ImportPath, found[1].ImportPath)
	}

	raft := found[0]
	for _, series := range supportedSeries[raft.ImportPath] {
		if strings.HasPrefix(raft.Module.version(), "v"+series+".") {
			return raft, series, nil
		}
	}
	version := cmp.Or(raft.Module.version(), "without a version")
	return goPackage{}, "", fmt.Errorf("the program uses %s %s, but %s", raft.ImportPath, version, supported)
}

// callsPersisted returns whether the program reports its writes itself.
//
// The observer must know that from the start. Such a program may call MemoryStorage.Append before its
// write, and the first call of SquallPersisted would come too late to say so.
func callsPersisted(packages []goPackage) (bool, error) {
	for _, pkg := range packages {
		if pkg.Standard {
			continue
		}
		for _, name := range slices.Concat(pkg.GoFiles, pkg.CgoFiles) {
			source, err := os.ReadFile(filepath.Join(pkg.Dir, name))
			if err != nil {
				return false, err
			}
			if bytes.Contains(source, []byte(".SquallPersisted(")) {
				return true, nil
			}
		}
	}
	return false, nil
}

// observe returns the files that differ between the library in dir and its observed copy, by name.
func observe(dir, series string, reportsWrites bool) (map[string]string, error) {
	files := map[string]string{}
	for _, p := range patches {
		path := filepath.Join(dir, p.file)
		if _, isRead := files[p.file]; !isRead {
			source, err := os.ReadFile(path)
			if err != nil {
				return nil, err
			}
			files[p.file] = string(source)
		}

		pattern := regexp.MustCompile(p.pattern)
		if count := len(pattern.FindAllString(files[p.file], -1)); count != 1 {
			return nil, fmt.Errorf("expected one match for `%s` in %s, found %d", p.pattern, path, count)
		}
		files[p.file] = pattern.ReplaceAllString(files[p.file], p.replacement)
	}

	for _, name := range []string{"observer.go", "series_" + series + ".go"} {
		source, err := library.ReadFile("_library/" + name)
		if err != nil {
			return nil, err
		}
		files["squall_"+name] = string(source)
	}
	files["squall_program.go"] = fmt.Sprintf("package raft\n\nconst squallProgramReportsWrites = %t\n", reportsWrites)
	return files, nil
}

// An overlay has the contents that "go build" sees at some absolute paths, in place of the real ones.
type overlay map[string]string

// addCopy adds the sources of the module in the directory from, as if they were in the directory to.
func (o overlay) addCopy(from, to string) error {
	module := os.DirFS(from)
	return fs.WalkDir(module, ".", func(path string, _ fs.DirEntry, err error) error {
		isSource := strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go")
		if err != nil || !(isSource || path == "go.mod") {
			return err
		}
		source, err := fs.ReadFile(module, path)
		o[filepath.Join(to, path)] = string(source)
		return err
	})
}

// addReplacement adds a replace directive to the file that selects the modules of the program in dir.
// That is its go.work, or else modFile, or its go.mod if modFile is empty.
func (o overlay) addReplacement(dir string, env goEnv, modFile, directive string) error {
	tool, path := "mod", cmp.Or(modFile, env.GOMOD)
	if env.GOWORK != "" && env.GOWORK != "off" {
		tool, path = "work", env.GOWORK
	}
	if !filepath.IsAbs(path) {
		path = filepath.Join(dir, path)
	}
	path, err := filepath.Abs(path)
	if err != nil {
		return err
	}

	edited, err := runGo(dir, tool, "edit", "-print", "-replace", directive, path)
	o[path] = string(edited)
	return err
}

// build runs "go build" in dir with the overlay.
func (o overlay) build(dir string, args []string) error {
	temp, err := os.MkdirTemp("", "squall-observer")
	if err != nil {
		return err
	}
	defer os.RemoveAll(temp)

	replace := map[string]string{}
	for path, contents := range o {
		replace[path] = filepath.Join(temp, fmt.Sprint(len(replace), "-", filepath.Base(path)))
		if err := os.WriteFile(replace[path], []byte(contents), 0o600); err != nil {
			return err
		}
	}
	manifest, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return err
	}
	path := filepath.Join(temp, "overlay.json")
	if err := os.WriteFile(path, manifest, 0o600); err != nil {
		return err
	}

	_, err = runGo(dir, append([]string{"build", "-overlay", path}, args...)...)
	return err
}
