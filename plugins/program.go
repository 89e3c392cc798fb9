package plugins

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/progress"
	"github.com/debvisor/debvisor/internal/lib/writebarrier"
)

// Bounds of one run of a program.
const (
	programOutputMax = 16 << 20         // bytes of its answer that are kept: a list of some 50,000 volumes
	programTextMax   = 64 << 10         // bytes of its complaints that are kept
	programKillDelay = 30 * time.Second // between its end and that of its pipes, which a busy machine reads late
)

// ProgramError is a program that said no.
type ProgramError struct {
	Program string
	Exit    int // its status; -1: it was killed or never began
	Text    string
	err     error
}

// Error implements error.
func (e *ProgramError) Error() string {
	return fmt.Sprintf("%s: %v: %s", e.Program, e.err, api.CleanText(e.Text, api.TextLengthMax))
}

// Unwrap implements errors.Unwrap.
func (e *ProgramError) Unwrap() error { return e.err }

// RunProgram runs a program without a shell, in a fixed environment, for at
// most limit, and returns the beginning of what it printed. Arguments are seen by
// every user of the machine: no secret may be among them. progress, unless nil,
// hears percents as qemu-img prints them, and then nothing is returned. The end
// of ctx ends the program, and is returned as such; any other failure is a
// *ProgramError. With a limit of -1 the program runs for as long as it reads or writes, and a stall is CodeUnavailable.
//
// On Linux the program ends when this process dies, however it does: what it
// works on is free for the process that comes next.
func RunProgram(ctx context.Context, limit time.Duration, progress func(int), path string, args ...string) ([]byte, error) {
	return program{limit: limit, progress: progress, death: syscall.SIGKILL}.run(ctx, path, args...)
}

// AskProgram is RunProgram for one that would leave something broken if it were
// cut off, and that knows when it can end: when this process dies it is asked to,
// with SIGINT. Whoever comes next may find it at work.
func AskProgram(ctx context.Context, limit time.Duration, path string, args ...string) ([]byte, error) {
	return program{limit: limit, death: syscall.SIGINT}.run(ctx, path, args...)
}

// FeedProgram is RunProgram for a program that reads input. It is started by the
// calling goroutine's thread, and so in that thread's network namespace.
func FeedProgram(ctx context.Context, limit time.Duration, input, path string, args ...string) ([]byte, error) {
	return program{limit: limit, input: input, death: syscall.SIGKILL}.run(ctx, path, args...)
}

// StreamProgram is RunProgram for a program whose output has no bound: all of it is written to w.
func StreamProgram(ctx context.Context, limit time.Duration, w io.Writer, path string, args ...string) error {
	_, err := program{limit: limit, output: w, death: syscall.SIGKILL}.run(ctx, path, args...)
	return err
}

// ProgramEnvironment is what programs get: where Debian has programs, and messages
// in English.
func ProgramEnvironment() []string {
	return []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C"}
}

// reuseBuffers makes glibc keep freed buffers of a few MiB. qemu-nbd allocates one for each request, and would otherwise spend
// almost half of its time on page faults.
const reuseBuffers = "GLIBC_TUNABLES=glibc.malloc.mmap_threshold=8388608:glibc.malloc.trim_threshold=16777216"

// program is how one is run.
type program struct {
	limit    time.Duration
	input    string
	output   io.Writer // nil: the output is returned
	progress func(int)
	death    syscall.Signal  // that it gets when this process dies
	phase    *progress.Phase // counts its work; nil: only limit applies
}

func (p program) run(ctx context.Context, path string, args ...string) ([]byte, error) {
	if p.limit == progress.UntilStalled {
		return p.runUntilStalled(ctx, path, args...)
	}
	within, cancel := context.WithTimeout(ctx, p.limit)
	defer cancel()
	cmd := exec.CommandContext(within, path, args...) // #nosec G204 -- the callers name the program, and no shell reads the arguments
	if l := leaseOf(ctx); l != nil {
		defer context.AfterFunc(l.ctx, cancel)()
		if l.held != nil {
			cmd.ExtraFiles = []*os.File{l.held}
		}
	}
	cmd.Env, cmd.Stdin = append(ProgramEnvironment(), reuseBuffers), strings.NewReader(p.input)
	cmd.WaitDelay, cmd.SysProcAttr = programKillDelay, boundToThread(p.death)
	// The kernel sends that signal when the thread ends that started the program:
	// it is to run nothing else meanwhile that could end it.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	out, complaint := &Beginning{Room: programOutputMax}, &Beginning{Room: programTextMax}
	cmd.Stdout, cmd.Stderr = out, complaint
	if p.progress != nil {
		cmd.Stdout = &percents{tell: p.progress, last: -1}
	}
	if p.output != nil {
		cmd.Stdout = p.output
	}
	exited, err := writebarrier.BeforeProgram(ctx, args)
	if err == nil {
		err = p.execute(cmd)
		exited(err != nil)
	}
	if err == nil {
		return out.Bytes(), nil
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if l := leaseOf(ctx); l != nil && l.ctx.Err() != nil {
		return nil, context.Cause(l.ctx)
	}
	if within.Err() != nil {
		err = fmt.Errorf("timed out after %v", p.limit)
	}
	exit := -1
	if cmd.ProcessState != nil {
		exit = cmd.ProcessState.ExitCode()
	}
	return out.Bytes(), &ProgramError{Program: filepath.Base(path), Exit: exit, Text: string(bytes.TrimSpace(complaint.Bytes())), err: err}
}

func (p program) runUntilStalled(ctx context.Context, path string, args ...string) ([]byte, error) {
	ctx, stop := progress.Watch(ctx, progress.StallLimit, nil)
	p.limit = math.MaxInt64
	p.phase = progress.Begin(ctx, "", 0)
	defer p.phase.End()
	out, err := p.run(ctx, path, args...)
	return out, stop(err)
}

func (p program) execute(cmd *exec.Cmd) error {
	if p.phase == nil {
		return cmd.Run()
	}
	cmd.Stdout = io.MultiWriter(cmd.Stdout, p.phase)
	if err := cmd.Start(); err != nil {
		return err
	}
	stop := p.phase.Follow(cmd.Process.Pid)
	defer stop()
	return cmd.Wait()
}

// Complaint is what a program wrote to standard error before err, cleaned; empty
// for any error that is no *ProgramError.
func Complaint(err error) string {
	if e, ok := errors.AsType[*ProgramError](err); ok {
		return api.CleanText(e.Text, api.TextLengthMax)
	}
	return ""
}

// Beginning keeps the first Room bytes of what is written to it, and drops the
// rest without an error.
type Beginning struct {
	Room int
	kept bytes.Buffer
}

// Write implements io.Writer.
func (b *Beginning) Write(p []byte) (int, error) {
	if room := b.Room - b.kept.Len(); room > 0 {
		b.kept.Write(p[:min(len(p), room)])
	}
	return len(p), nil
}

// Bytes is what was kept.
func (b *Beginning) Bytes() []byte { return b.kept.Bytes() }

// percents hears progress as qemu-img prints it: "    (12.34/100%)\r".
type percents struct {
	tell func(int)
	last int
}

// Write implements io.Writer.
func (p *percents) Write(b []byte) (int, error) {
	_, rest, _ := bytes.Cut(b, []byte("("))
	whole, _, _ := bytes.Cut(rest, []byte("."))
	if n, err := strconv.Atoi(string(whole)); err == nil && n != p.last && n >= 0 && n <= 100 {
		p.last = n
		p.tell(n)
	}
	return len(b), nil
}
