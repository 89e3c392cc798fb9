package cli

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service/power/lib/testguest"
)

const (
	smokeWait        = "2m" // for the start, and for the boot
	smokeStepTimeout = 3 * time.Minute
)

// uploadTestGuest creates an image of the built-in guest.
func (a *app) uploadTestGuest(ctx context.Context, name string) error {
	dir, err := os.MkdirTemp("", name)
	if err != nil {
		return fmt.Errorf("%w; set TMPDIR to a writable directory", err)
	}
	defer func() { _ = os.RemoveAll(dir) }()
	file := filepath.Join(dir, "disk.raw")
	if err := os.WriteFile(file, testguest.Image(), 0o600); err != nil {
		return err
	}
	return a.runStep(ctx, "image", "create", name, "--file", file, "--format", "raw")
}

// runStep is smokeStep for callers that need only the failure.
func (a *app) runStep(ctx context.Context, args ...string) error {
	c, _ := a.smokeStep(ctx, "", "", args...)
	if c.State != checkOK {
		return errors.New(strings.TrimPrefix(c.Detail, "error: "))
	}
	return nil
}

// smokeTest runs the commands with which a user would boot a VM. It cleans up after a failure and after Ctrl-C too.
func (a *app) smokeTest(ctx context.Context) (checks []check) {
	name := "smoke-" + strings.ToLower(rand.Text()[:10])
	const again = "fix the cause, and run debvisor doctor --smoke again"
	step := func(title, done string, args ...string) bool {
		c, _ := a.smokeStep(ctx, title, done, args...)
		if c.State == checkFailed {
			c.Next = again
		}
		checks = append(checks, c)
		return c.State == checkOK
	}
	remove := func(noun string, flags ...string) {
		args := append([]string{noun, "delete", name, "--yes"}, flags...)
		c, status := a.smokeStep(context.WithoutCancel(ctx), "delete "+noun, noun+" "+name+" is deleted", args...)
		if c.State == checkFailed {
			c.Next = "if it exists, run: debvisor " + cmdline.Quote(args...)
		}
		if status != statusNotFound {
			checks = append(checks, c)
		}
	}
	defer remove("image")
	if err := a.uploadTestGuest(ctx, name); err != nil {
		return []check{{Name: "smoke: upload", State: checkFailed, Detail: err.Error(), Next: again}}
	}
	checks = append(checks, check{Name: "smoke: upload", State: checkOK, Detail: "image " + name + " is uploaded"})
	defer remove("vm", "--purge")
	if step("start", "", "vm", "create", name, "--image", name, "--cpus", "1", "--memory", "64MiB", "--timeout", smokeWait) {
		step("boot", "the guest wrote to its serial console", "vm", "console", name, "--replay", "--no-input", "--until", testguest.Ready,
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
