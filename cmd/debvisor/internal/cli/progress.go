package cli

import (
	"fmt"
	"sync"
	"time"

	"github.com/debvisor/debvisor/api"
)

const (
	progressEvery      = 100 * time.Millisecond // on a terminal
	progressPlainEvery = 10 * time.Second       // elsewhere, while nothing new is to be said
	quietWait          = 3 * time.Second        // a shorter wait prints no steps into a pipe
)

// progress shows how far long work is: one line that changes on a terminal,
// and a line for each new step elsewhere. It is safe for concurrent use.
type progress struct {
	a *app

	mu    sync.Mutex // guards what follows
	last  string
	shown time.Time
	open  bool        // a line on the terminal awaits its end
	quiet *time.Timer // runs while steps are held back
}

func (a *app) progress() *progress { return &progress{a: a} }

// waitProgress is the progress of a wait whose command prints the result. Call succeeded if the steps no longer matter.
func (a *app) waitProgress() *progress {
	p := a.progress()
	p.mu.Lock()
	defer p.mu.Unlock()
	if !a.terminal {
		p.quiet = time.AfterFunc(quietWait, p.release)
	}
	return p
}

// release prints the step that is held back, and lets later ones through.
func (p *progress) release() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.quiet == nil {
		return
	}
	p.quiet.Stop()
	p.quiet = nil
	if p.last != "" {
		p.write(p.last)
	}
}

// succeeded erases the line on a terminal, and drops a step that is held back.
func (p *progress) succeeded() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.last = ""
	if p.open {
		p.write("")
		p.open = false
	}
}

// step says what is being done. The same text again is not repeated.
func (p *progress) step(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	text := clean(fmt.Sprintf(format, args...))
	if text == p.last {
		return
	}
	p.last = text
	p.write(text)
}

// bytes tells how much of total was moved.
func (p *progress) bytes(what string, done, total int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	every := progressPlainEvery
	if p.a.terminal {
		every = progressEvery
	}
	if now := p.a.now(); done >= total || now.Sub(p.shown) >= every {
		p.shown = now
		percent := int64(100)
		if total > 0 {
			percent = 100 * done / total
		}
		if text := fmt.Sprintf("%s: %3d %% of %s", what, percent, api.FormatSize(total)); text != p.last {
			p.last = text
			p.write(text)
		}
	}
}

func (p *progress) write(text string) {
	if p.quiet != nil {
		return
	}
	if !p.a.terminal {
		p.a.notef("%s", text)
		return
	}
	fmt.Fprintf(p.a.errOut, "\r\x1b[K%s", clip(text, p.a.width-1))
	p.open = true
}

// end finishes the line on a terminal.
func (p *progress) end() {
	p.release()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.open {
		fmt.Fprintln(p.a.errOut)
		p.open = false
	}
}
