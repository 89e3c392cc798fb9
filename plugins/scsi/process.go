package scsi

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// Processes are those of this host. Each has a name that is never given again.
type Processes interface {
	// Using lists who has a file open.
	Using(path string) ([]string, error)

	// Lives reports whether the process is there.
	Lives(name string) bool

	// Boot names the time since this host was started: all processes of another one are gone.
	Boot() (string, error)
}

// HostProcesses are read from a directory like /proc.
type HostProcesses string

// Using implements Processes. Links are compared by the name of their file first: a look at
// any other could wait for a file system that does not answer.
func (p HostProcesses) Using(path string) ([]string, error) {
	file, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	all, err := os.ReadDir(string(p))
	if err != nil {
		return nil, err
	}
	var out []string
	for _, one := range all {
		if _, err := strconv.Atoi(one.Name()); err != nil || !p.uses(one.Name(), file) {
			continue
		}
		name, err := p.name(one.Name())
		if errors.Is(err, fs.ErrNotExist) {
			continue // it has ended
		}
		if err != nil {
			return nil, err
		}
		out = append(out, name)
	}
	return out, nil
}

func (p HostProcesses) uses(pid string, file os.FileInfo) bool {
	dir := filepath.Join(string(p), pid, "fd")
	links, err := os.ReadDir(dir)
	if err != nil {
		return false // it has ended
	}
	for _, link := range links {
		at := filepath.Join(dir, link.Name())
		if to, err := os.Readlink(at); err != nil || filepath.Base(to) != file.Name() {
			continue
		}
		if open, err := os.Stat(at); err == nil && os.SameFile(open, file) {
			return true
		}
	}
	return false
}

// Lives implements Processes.
func (p HostProcesses) Lives(name string) bool {
	parts := strings.Split(name, ".")
	if len(parts) != 3 {
		return false
	}
	now, err := p.name(parts[1])
	return err == nil && now == name
}

// Boot implements Processes.
func (p HostProcesses) Boot() (string, error) {
	boot, err := os.ReadFile(filepath.Join(string(p), "sys/kernel/random/boot_id"))
	if err == nil && len(boot) < 8 {
		err = errors.New("the kernel does not report a boot ID")
	}
	if err != nil {
		return "", err
	}
	return string(boot[:8]), nil
}

// name tells a process from every other one that ever has its number: by the boot of the host
// and the time of its start.
func (p HostProcesses) name(pid string) (string, error) {
	boot, err := p.Boot()
	if err != nil {
		return "", err
	}
	stat, err := os.ReadFile(filepath.Join(string(p), pid, "stat"))
	if err != nil {
		return "", err
	}
	const started = 22 - 2 // of the fields after the command, which may have spaces
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	if len(fields) < started {
		return "", fmt.Errorf("process %s: its state cannot be read", pid)
	}
	return fmt.Sprintf("%s.%s.%s", boot, pid, fields[started-1]), nil
}
