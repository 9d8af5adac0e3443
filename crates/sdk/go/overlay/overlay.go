//go:build go1.27

// Package overlay builds Go programs with a deterministic runtime.
//
// It copies a few files of the installed standard library, patches the copies, and passes them to
// "go build -overlay". The installation itself is never modified. The patched runtime has one thread and
// no preemption, and takes its clock and all of its randomness from package squall.
//
// The patches depend on runtime internals, so only [GoVersion] on Linux is supported.
package overlay

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// GoVersion is the Go release that the overlay supports, with any of its patch releases.
const GoVersion = "go1.27"

//go:embed runtime.go.txt
var runtimeSource string

// A patch replaces text that occurs exactly once in a file of the standard library.
type patch struct{ file, old, new string }

// refuseWrite patches the function that starts with header to return err instead of changing the file at path.
func refuseWrite(file, header, path, err string) patch {
	return patch{file, header, fmt.Sprintf("%s\n\tif runtime.SquallRefusesWrite(%s) { return %s }", header, path, err)}
}

var patches = []patch{
	// Run all goroutines on the main thread, without the monitor that preempts them.
	{"runtime/proc.go", `const haveSysmon = GOARCH != "wasm"`, "const haveSysmon = false"},
	{"runtime/proc.go", "procs = defaultGOMAXPROCS(numCPUStartup)", "procs = 1"},
	{"runtime/proc.go", "\tdefaultGOMAXPROCSUpdateEnable() //", "\t//"},
	{"runtime/proc.go", "\tlockOSThread()\n\n\tif mp != &m0 {", "\n\n\tif mp != &m0 {"},
	{"runtime/proc.go", "\tneedUnlock := true\n", "\tneedUnlock := false\n"},
	{"runtime/proc.go", "\tneedUnlock = false\n\tunlockOSThread()\n", "\n\n"},
	// A node receives no signals, and waiting for one would start more threads.
	{"os/signal/signal.go", "func Notify(c chan<- os.Signal, sig ...os.Signal) {", "func Notify(c chan<- os.Signal, sig ...os.Signal) {\n\treturn"},
	{"os/signal/signal_unix.go", "\tsignal_disable(uint32(sig))\n", ""},
	// A node restarts dozens of times in a run, so save the work that every new process repeats: reading
	// its cgroup, installing handlers for signals that don't come from a crash, growing its stacks, and
	// faulting in its heap page by page.
	{"runtime/signal_unix.go", "if t.flags == 0 || t.flags&_SigDefault != 0 {", "if t.flags&(_SigPanic|_SigThrow) == 0 {"},
	{"runtime/proc.go", "\tdefaultGOMAXPROCSInit()\n", "\n"},
	{"runtime/stack.go", "var startingStackSize uint32 = fixedStack", "var startingStackSize uint32 = 16 << 10"},
	{"runtime/proc.go", "malg(stackMin)", "malg(16 << 10)"},
	{"runtime/mem_linux.go", "\tsetVMAName(p, n, vmaName)\n\n\t// Disable", "\tsquallUseHugePages(v, n, vmaName)\n\n\t// Disable"},
	// Return control to package squall when every goroutine is blocked.
	{"runtime/proc.go", "beforeIdle(now, pollUntil)", "squallIdle(pp)"},
	// Make heap addresses, map hashes and runtime.NumCPU independent of the machine and the environment.
	{"runtime/rand.go", "globalRand.state.Init(*seed)", "globalRand.state.Init([32]byte{1})"},
	{"runtime/os_linux.go", "numCPUStartup = getCPUCount()", "numCPUStartup = 1"},
	{"internal/runtime/maps/runtime_alg.go", "cpu.X86.HasAES &&", "false &&"},
	{"internal/runtime/maps/runtime_alg.go", "&& cpu.ARM64.HasAES", "&& false && cpu.ARM64.HasAES"},
	{"runtime/runtime1.go", "\tenvs = make([]string, n)\n", "\tsquallSeedInitializers(n)\n\tenvs, n = squallEnvironment(n), 0\n"},
	// Refuse calls whose effects would be outside the simulation.
	{"syscall/syscall_linux.go", "func Open(path string, mode int, perm uint32) (fd int, err error) {", `func Open(path string, mode int, perm uint32) (fd int, err error) {
	if mode&(O_ACCMODE|O_CREAT) != O_RDONLY && runtime.SquallRefusesWrite(path) { return -1, EPERM }`},
	refuseWrite("syscall/syscall_linux.go", "func Mkdir(path string, mode uint32) (err error) {", "path", "EPERM"),
	refuseWrite("syscall/syscall_linux.go", "func Unlink(path string) error {", "path", "EPERM"),
	refuseWrite("syscall/syscall_linux.go", "func Rmdir(path string) error {", "path", "EPERM"),
	refuseWrite("syscall/syscall_linux.go", "func Rename(oldpath string, newpath string) (err error) {", "newpath", "EPERM"),
	refuseWrite("syscall/syscall_linux.go", "func Link(oldpath string, newpath string) (err error) {", "newpath", "EPERM"),
	refuseWrite("syscall/syscall_linux.go", "func Symlink(oldpath string, newpath string) (err error) {", "newpath", "EPERM"),
	refuseWrite("syscall/syscall_linux.go", "func Chmod(path string, mode uint32) (err error) {", "path", "EPERM"),
	refuseWrite("os/file_unix.go", "func Truncate(name string, size int64) error {", "name", "ErrPermission"),
	refuseWrite("os/removeall_at.go", "func removeAll(path string) error {", "path", "ErrPermission"),
	{"os/root_unix.go", "func rootOpenFileNolog(root *Root, name string, flag int, perm FileMode) (*File, error) {", `func rootOpenFileNolog(root *Root, name string, flag int, perm FileMode) (*File, error) {
	if flag&(syscall.O_ACCMODE|O_CREATE) != O_RDONLY && runtime.SquallRefusesWrite(joinPath(root.Name(), name)) { return nil, ErrPermission }`},
	{"syscall/syscall_unix.go", "func Socket(domain, typ, proto int) (fd int, err error) {", `func Socket(domain, typ, proto int) (fd int, err error) {
	if runtime.SquallRefusesSocket() { return -1, EPERM }`},
	// Give each caller of math/rand and crypto/rand its own stream, derived from the run's seed.
	{"math/rand/rand.go", "runtime_rand runtime.rand", "runtime_rand runtime.squallRand"},
	{"math/rand/v2/rand.go", "runtime_rand runtime.rand", "runtime_rand runtime.squallRand"},
	{"crypto/internal/sysrand/rand.go", "func Read(b []byte) {", `//go:linkname squallRand runtime.squallRand
func squallRand() uint64

func Read(b []byte) {
	var bits uint64
	for i := range b {
		if i%8 == 0 {
			bits = squallRand()
		}
		b[i] = byte(bits >> (i % 8 * 8))
	}
}

func readFromKernel(b []byte) {`},
}

// Build runs "go build" with the deterministic runtime and the given arguments, such as
// "-o", "node", "./cmd/node". If the build fails, the error includes the compiler's output.
func Build(args ...string) error {
	var env struct{ GOROOT, GOVERSION, GOOS, GOMODCACHE string }
	output, err := exec.Command("go", "env", "-json", "GOROOT", "GOVERSION", "GOOS", "GOMODCACHE").Output()
	if err == nil {
		err = json.Unmarshal(output, &env)
	}
	if err != nil {
		return fmt.Errorf("cannot run `go env`: %w", err)
	}
	if !isSupported(env.GOVERSION) || env.GOOS != "linux" {
		return fmt.Errorf("the deterministic runtime requires %s on linux, but this is %s on %s", GoVersion, env.GOVERSION, env.GOOS)
	}
	if env.GOMODCACHE != "" && strings.HasPrefix(env.GOROOT, env.GOMODCACHE+"/") {
		return fmt.Errorf("cannot overlay a toolchain in the module cache (%s); install %s and put it on the PATH", env.GOROOT, GoVersion)
	}
	dir, err := os.MkdirTemp("", "squall-overlay")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	manifest, err := write(env.GOROOT, dir)
	if err != nil {
		return err
	}
	build := exec.Command("go", append([]string{"build", "-overlay", manifest}, withTags(args)...)...)
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if output, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("go build failed: %w\n%s", err, output)
	}
	return nil
}

func isSupported(version string) bool {
	return strings.HasPrefix(version+".", GoVersion+".")
}

// withTags adds the overlay's build tags to the arguments of "go build", keeping any that they set.
func withTags(args []string) []string {
	tags, rest := "faketime,squall", []string(nil)
	for i := 0; i < len(args); i++ {
		if value, ok := strings.CutPrefix(args[i], "-tags="); ok {
			tags += "," + value
		} else if args[i] == "-tags" && i+1 < len(args) {
			i++
			tags += "," + args[i]
		} else {
			rest = append(rest, args[i])
		}
	}
	return append([]string{"-tags=" + tags}, rest...)
}

// write saves the patched files in dir, and returns the path of their manifest.
func write(goroot, dir string) (string, error) {
	files := map[string]string{"runtime/time_fake.go": runtimeSource}
	for _, p := range patches {
		path := filepath.Join(goroot, "src", p.file)
		if _, ok := files[p.file]; !ok {
			source, err := os.ReadFile(path)
			if err != nil {
				return "", fmt.Errorf("the deterministic runtime doesn't apply to this Go installation: %w", err)
			}
			files[p.file] = string(source)
		}
		if count := strings.Count(files[p.file], p.old); count != 1 {
			return "", fmt.Errorf("the deterministic runtime doesn't apply to this Go installation: expected %q once in %s, found it %d times", p.old, path, count)
		}
		files[p.file] = strings.Replace(files[p.file], p.old, p.new, 1)
	}
	replace := map[string]string{}
	for name, source := range files {
		patched := filepath.Join(dir, strings.ReplaceAll(name, "/", "_"))
		if err := os.WriteFile(patched, []byte(source), 0o600); err != nil {
			return "", err
		}
		replace[filepath.Join(goroot, "src", name)] = patched
	}
	manifest, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "overlay.json")
	return path, os.WriteFile(path, manifest, 0o600)
}
