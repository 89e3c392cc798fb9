package cli

import (
	"bytes"
	"context"
	"crypto/rand"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
)

const (
	smokeReady       = "GUEST-READY" // the simulator prints it too
	smokeWait        = "2m"          // for the start, and for the boot
	smokeStepTimeout = 3 * time.Minute
)

// smokeDisk is a raw disk whose boot sector writes smokeReady to the first serial port and halts.
func smokeDisk() []byte {
	const line = smokeReady + "\r\n"
	disk := make([]byte, api.MiB)
	n := copy(disk, []byte{
		0xfa, 0xfc, // cli; cld
		0x31, 0xc0, 0x8e, 0xd8, // xor ax, ax; mov ds, ax
		0xbe, 0x14, 0x7c, // mov si, 0x7c14: the line, which follows this code
		0xba, 0xf8, 0x03, // mov dx, 0x3f8: COM1
		0xb9, byte(len(line)), 0, // mov cx, length
		0xf3, 0x6e, // rep outsb
		0xf4, 0xeb, 0xfd, // hlt, and jump back to it
	})
	copy(disk[n:], line)
	disk[510], disk[511] = 0x55, 0xaa
	return disk
}

// smokeTest runs the commands with which a user would boot a VM. It cleans up after a failure and after Ctrl-C too.
func (a *app) smokeTest(ctx context.Context) (checks []check) {
	name := "smoke-" + strings.ToLower(rand.Text()[:10])
	dir, err := os.MkdirTemp("", name)
	file := filepath.Join(dir, "disk.raw")
	if err == nil {
		defer func() { _ = os.RemoveAll(dir) }()
		err = os.WriteFile(file, smokeDisk(), 0o600)
	}
	if err != nil {
		return []check{{Name: "smoke", State: checkFailed, Detail: err.Error(), Next: "set TMPDIR to a writable directory"}}
	}
	step := func(title, done string, args ...string) bool {
		c, _ := a.smokeStep(ctx, title, done, args...)
		if c.State == checkFailed {
			c.Next = "fix the cause, and run debvisor doctor --smoke again"
		}
		checks = append(checks, c)
		return c.State == checkOK
	}
	remove := func(noun string, flags ...string) {
		args := append([]string{noun, "delete", name, "--yes"}, flags...)
		c, status := a.smokeStep(context.WithoutCancel(ctx), "delete "+noun, noun+" "+name+" is deleted", args...)
		if c.State == checkFailed {
			c.Next = "if it exists, run: debvisor " + strings.Join(args, " ")
		}
		if status != statusNotFound {
			checks = append(checks, c)
		}
	}
	defer remove("image")
	if !step("upload", "image "+name+" is uploaded", "image", "create", name, "--file", file, "--format", "raw") {
		return checks
	}
	defer remove("vm", "--purge")
	if step("start", "", "vm", "create", name, "--image", name, "--cpus", "1", "--memory", "64MiB", "--timeout", smokeWait) {
		step("boot", "the guest wrote to its serial console", "vm", "console", name, "--replay", "--no-input", "--until", smokeReady,
			"--timeout", smokeWait)
	}
	return checks
}

// smokeStep runs one command against the same cluster and tenant. done describes its success; empty: its own output does.
func (a *app) smokeStep(ctx context.Context, title, done string, args ...string) (check, int) {
	for flag, value := range map[string]string{"--addr": a.addr, "--tenant": a.tenant, "--region": a.region} {
		if value != "" {
			args = append(args, flag, value)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, smokeStepTimeout)
	defer cancel()
	var out, errOut bytes.Buffer
	status := run(ctx, newApp(io.MultiReader(), &out, &errOut, a.env), args)
	c := check{Name: "smoke: " + title, State: checkOK, Detail: done}
	switch {
	case status != 0:
		text := errOut.String()
		text = text[max(0, strings.Index(text, "\nerror: ")):] // without the lines of progress
		c.State, c.Detail = checkFailed, clean(strings.Join(strings.Fields(text), " "))
	case ctx.Err() != nil:
		c.State, c.Detail = checkFailed, "interrupted"
	case done == "":
		c.Detail, _, _ = strings.Cut(out.String(), "\n")
	}
	return c, status
}
