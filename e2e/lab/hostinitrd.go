package lab

import (
	"bufio"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// hostBaseModules are how a Host speaks, and what its disks are.
func hostBaseModules() []string {
	return []string{"virtio_pci", "virtio_console", "virtio_rng", "virtio_blk"}
}

const (
	hostPasswd = "root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/:/bin/false\n"
	hostGroup  = "root:x:0:\nnogroup:x:65534:\n"
)

// archive is an initial RAM disk that is being written: each directory and
// each file once.
type archive struct {
	cpio *cpioWriter
	has  map[string]bool
}

// put adds a file with the directories above it. The first of a name stays.
func (a *archive) put(name string, mode uint32, content []byte) {
	name = strings.TrimPrefix(filepath.Clean("/"+name), "/")
	if a.has[name] {
		return
	}
	a.dir(filepath.Dir(name))
	a.has[name] = true
	a.cpio.file(name, mode, content)
}

func (a *archive) dir(name string) {
	if name == "." || name == "/" || a.has[name] {
		return
	}
	a.dir(filepath.Dir(name))
	a.has[name] = true
	a.cpio.dir(name)
}

// copy adds a file of this machine.
func (a *archive) copy(name, from string) error {
	content, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	a.put(name, 0o755, content)
	return nil
}

// program adds a program and the libraries that it is linked with, each at the
// path where this machine has it.
func (a *archive) program(name, from string) error {
	if err := a.copy(name, from); err != nil {
		return err
	}
	out, err := exec.Command("ldd", from).CombinedOutput()
	if err != nil && !strings.Contains(string(out), "not a dynamic executable") && !strings.Contains(string(out), "statically linked") {
		return fmt.Errorf("list the libraries of %s: %w: %s", from, err, out)
	}
	if strings.Contains(string(out), "=> not found") {
		return fmt.Errorf("%s lacks libraries: %s", from, out)
	}
	for _, found := range libraryLine.FindAllStringSubmatch(string(out), -1) {
		if err := a.copy(found[1], found[1]); err != nil {
			return err
		}
	}
	return nil
}

// copies adds what a pattern finds on this machine, each file at its own path;
// what is linked with libraries brings them along.
func (a *archive) copies(pattern string) error {
	found, err := filepath.Glob(pattern)
	if err != nil || len(found) == 0 {
		return fmt.Errorf("nothing is at %s: run make setup-lab (%v)", pattern, err)
	}
	for _, root := range found {
		err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() {
				return err
			}
			if strings.HasSuffix(path, ".so") {
				return a.program(path, path)
			}
			return a.copy(path, path)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// writeInitrd writes the root of the machine. It is not packed: unpacking
// costs an emulated CPU more than reading does.
func (h Host) writeInitrd(path string, b base, program string, args []string) (err error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return fmt.Errorf("write the host's root: %w", err)
	}
	out := bufio.NewWriterSize(f, 1<<20)
	a := &archive{cpio: &cpioWriter{w: out}, has: map[string]bool{}}
	err = h.fill(a, b, program, args)
	if err = errors.Join(err, a.cpio.Close(), out.Flush(), f.Close()); err != nil {
		return fmt.Errorf("write the host's root: %w", err)
	}
	return nil
}

func (h Host) fill(a *archive, b base, program string, args []string) error {
	for _, dir := range []string{"dev", "etc", "proc", "root", "run", "sys", "tmp", "var/lib", "var/log", "var/tmp"} {
		a.dir(dir)
	}
	a.cpio.add("dev/console", cpioNode|0o600, nil, [2]uint32{5, 1})
	a.cpio.add("dev/null", cpioNode|0o666, nil, [2]uint32{1, 3})
	a.put("init", 0o755, []byte(hostInit))
	a.put("job", 0o755, []byte(job("/program", args)))
	for name, content := range h.Files {
		a.put(name, 0o755, content)
	}
	a.put("etc/passwd", 0o644, []byte(hostPasswd))
	a.put("etc/group", 0o644, []byte(hostGroup))
	if err := errors.Join(a.copy("bin/busybox", b.busybox), a.program("program", program)); err != nil {
		return err
	}
	for _, name := range h.Programs {
		path, err := exec.LookPath(name)
		if err != nil {
			return fmt.Errorf("%w: run make setup-lab", err)
		}
		if err := a.program(path, path); err != nil {
			return err
		}
	}
	for _, pattern := range h.Copies {
		if err := a.copies(pattern); err != nil {
			return err
		}
	}
	if h.LVM {
		if err := a.lvm(); err != nil {
			return err
		}
		h.Modules = append(slices.Clone(h.Modules), "dm-mod")
	}
	if h.ZFS {
		if err := a.zfs(b); err != nil {
			return err
		}
		h.Modules = append(slices.Clone(h.Modules), "zfs")
	}
	return h.fillModules(a, b)
}

func (h Host) fillModules(a *archive, b base) error {
	wanted := slices.Concat(hostBaseModules(), h.Modules)
	for _, name := range wanted {
		if name = moduleName(name); b.modules[name] == "" && !b.builtin[name] {
			return fmt.Errorf("%s has no module %s", filepath.Base(b.kernel), name)
		}
	}
	modules, err := b.modules.resolve(wanted)
	if err != nil {
		return err
	}
	var list strings.Builder
	for _, m := range modules {
		a.put("modules/"+m.name+".ko", 0o644, m.content)
		fmt.Fprintln(&list, m.name)
	}
	a.put("modules/list", 0o644, []byte(list.String()))
	return nil
}

// job is the script that runs the program.
func job(program string, args []string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "cd /root\nexport %s=1\nexec %s", onHostEnv, program)
	for _, arg := range args {
		b.WriteString(" " + quote(arg))
	}
	b.WriteByte('\n')
	return b.String()
}

var plainWord = regexp.MustCompile(`^[A-Za-z0-9_./=:,@%+-]+$`)

// quote writes a word for sh.
func quote(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
