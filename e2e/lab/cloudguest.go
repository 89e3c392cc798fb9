package lab

import (
	"context"
	"crypto/sha256"
	_ "embed"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
)

const (
	cloudDiskMiB = 256 // size of the cloud guest's disk
	cloudLayout  = "1" // changes with what this file puts on it
)

var (
	//go:embed cloud-initrd.sh
	cloudInitrd string
	//go:embed cloud-start.sh
	cloudStart string

	// cloudOmitted are packages that cloud-init depends on by way of others, and
	// that nothing here uses.
	cloudOmitted = regexp.MustCompile(`perl|gdbm|cdebconf|debian-installer|newt|slang|textwrap|usrmerge|elogind|^locales$|^libc-l10n$`)
)

// CloudGuestFor makes a Linux whose disk has Debian's cloud-init, what that needs
// and calls, and the programs by which people log in, but no systemd, and an
// apt-get that only notes in /run/apt-get what it is asked for.
// At its start it does what Debian's units do, prints a line that begins with
// CLOUD-READY, and asks on its serial line who logs in. It boots directly, needs 256 MiB of memory and half a minute without KVM.
func CloudGuestFor(t testing.TB) Guest {
	t.Helper()
	g, err := guestOnce(t.Context(), cached("cloud-guest"), cloudVersion(), buildCloudGuest)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// cloudFiles are what the scripts of packages would have made, and its first
// process.
func cloudFiles(root string) (map[string]string, error) {
	files := map[string]string{
		"sbin/start":             cloudStart,
		"sbin/apt-get":           "#!/bin/sh\necho \"$*\" >>/run/apt-get\n", // notes what it is asked for
		"etc/hosts":              "127.0.0.1 localhost\n",
		"etc/shells":             "/bin/sh\n/bin/bash\n",
		"etc/fstab":              "",
		"etc/network/interfaces": "source /etc/network/interfaces.d/*\nauto lo\niface lo inet loopback\n",
	}
	for _, kind := range []string{"auth", "account", "session", "password"} {
		files["etc/pam.d/common-"+kind] = kind + " required pam_unix.so\n"
	}
	for _, name := range []string{"passwd", "group"} {
		raw, err := os.ReadFile(filepath.Join(root, "usr/share/base-passwd", name+".master"))
		if err != nil {
			return nil, err
		}
		files["etc/"+name] = string(raw)
		shadow, rest := "etc/shadow", ":*:19000:0:99999:7:::\n"
		if name == "group" {
			shadow, rest = "etc/gshadow", ":*::\n"
		}
		for line := range strings.Lines(string(raw)) {
			account, _, _ := strings.Cut(line, ":")
			files[shadow] += account + rest
		}
	}
	return files, nil
}

func cloudModules() []string { return append(guestModules(), "ext4") }

func cloudVersion() string {
	sum := sha256.Sum256([]byte(cloudLayout + cloudInitrd + cloudStart + cloudOmitted.String() + strings.Join(cloudModules(), " ")))
	return hex.EncodeToString(sum[:])
}

func buildCloudGuest(ctx context.Context, work string, g Guest) error {
	base, err := unpackedOnce(ctx, "host", unpackDebian)
	if err != nil {
		return err
	}
	initrd, err := packInitrd(base, cloudInitrd, cloudModules(), func(*cpioWriter) error { return nil })
	if err != nil {
		return err
	}
	if err := writeKernel(base, g, initrd); err != nil {
		return err
	}
	root, err := cloudRoot(ctx)
	if err != nil {
		return err
	}
	raw := filepath.Join(work, "disk.raw")
	if err := run(ctx, work, "mke2fs", "-q", "-t", "ext4", "-O", "^has_journal,^metadata_csum", "-d", root, raw, fmt.Sprint(cloudDiskMiB, "M")); err != nil {
		return err
	}
	return convertDisk(ctx, work, raw, g)
}

// cloudRoot is where the files of the cloud guest's disk lie.
func cloudRoot(ctx context.Context) (string, error) {
	return unpackedOnce(ctx, "cloud-"+cloudVersion()[:12], func(ctx context.Context, work string) (string, error) {
		root, err := unpackPackages(ctx, work, func() ([]string, error) { return cloudPackages(ctx) })
		if err != nil {
			return "", err
		}
		return root, fillCloudRoot(ctx, root)
	})
}

// fillCloudRoot does what the scripts of the packages would, and compiles Python's
// modules: an emulated CPU would take long for that at each start.
func fillCloudRoot(ctx context.Context, root string) error {
	files, err := cloudFiles(root)
	if err != nil {
		return err
	}
	for name, content := range files {
		path := filepath.Join(root, name)
		mode := os.FileMode(0o644)
		if strings.HasPrefix(name, "sbin/") {
			mode = 0o755
		}
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), mode)); err != nil {
			return err
		}
	}
	for _, name := range []string{"doc", "man", "locale", "i18n", "info"} {
		if err := os.RemoveAll(filepath.Join(root, "usr/share", name)); err != nil {
			return err
		}
	}
	cmd := exec.CommandContext(ctx, "/usr/bin/python3", "-m", "compileall", "-q", "--invalidation-mode", "unchecked-hash", "/usr/lib/python3", "/usr/lib")
	cmd.SysProcAttr, cmd.Dir, cmd.Env = &syscall.SysProcAttr{Chroot: root}, "/", []string{"PATH=/usr/bin:/bin"}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("compile Python's modules: %w: %.500s", err, out)
	}
	return nil
}

// cloudPackages are cloud-init and the agent with all that they need, and what
// cloud-init calls.
func cloudPackages(ctx context.Context) ([]string, error) {
	called := []string{"cloud-init", "qemu-guest-agent", "passwd", "login", "libpam-modules", "libpam-runtime", "ifupdown", "bash", "coreutils", "dash", "e2fsprogs", "grep", "hostname", "mount", "sed"}
	called = append(called, "dropbear-bin") // an SSH server that needs no setup
	out, err := exec.CommandContext(ctx, "apt-cache", append([]string{"depends", "--recurse", "--no-recommends", "--no-suggests", "--no-conflicts",
		"--no-breaks", "--no-replaces", "--no-enhances"}, called...)...).Output()
	if err != nil {
		return nil, fmt.Errorf("look up what cloud-init needs: %w", err)
	}
	names := []string{"base-files", "base-passwd", "netbase"}
	for line := range strings.Lines(string(out)) {
		name := strings.TrimSpace(line)
		if line == name+"\n" && !strings.HasPrefix(name, "<") && !cloudOmitted.MatchString(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}
