package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
)

const uncheckedClients = 64

// opening is what a function begins with in the program that is measured.
type opening struct{ file, function, code string }

// openings let a request in that shows no credential, without a look at who asks, what
// that one may do, and how often. Whoever shows a key is checked as ever.
//
// The product has neither a flag nor a setting for that, nor code: the compiler gets
// other versions of two files (go build -overlay), and what it makes of them goes away
// with the scratch directory.
func openings() []opening {
	const stranger = "\tif x.r.Header[\"Authorization\"] == nil {\n"
	return []opening{
		{"api/httpd/route.go", "func (x *exchange) admit() error {\n", stranger + "\t\treturn x.locate()\n\t}\n"},
		{"api/httpd/lasting.go", "func (x *exchange) whileAllowed(serve func() error) {\n", stranger + "\t\tx.fail(serve())\n\t\treturn\n\t}\n"},
	}
}

// buildWith builds a program of that name with the openings, from the sources that are here, and
// returns its path.
func (b *bench) buildWith(ctx context.Context, name string, all []opening) (string, error) {
	overlay := struct{ Replace map[string]string }{map[string]string{}}
	for _, o := range all {
		source, err := filepath.Abs(o.file)
		if err != nil {
			return "", err
		}
		raw, err := os.ReadFile(source)
		if err != nil {
			return "", fmt.Errorf("%w: the bench has to run in the root of the repository", err)
		}
		before, after, found := strings.Cut(string(raw), o.function)
		if !found {
			return "", fmt.Errorf("%s has no %q any more: change its opening in e2e/bench", source, strings.TrimSpace(o.function))
		}
		other := filepath.Join(b.dir, filepath.Base(o.file))
		if err := os.WriteFile(other, []byte(before+o.function+o.code+after), 0o600); err != nil {
			return "", err
		}
		overlay.Replace[source] = other
	}
	raw, err := json.Marshal(overlay)
	if err != nil {
		return "", err
	}
	list, program := filepath.Join(b.dir, "overlay.json"), filepath.Join(b.dir, name)
	if err := os.WriteFile(list, raw, 0o600); err != nil {
		return "", err
	}
	build := exec.CommandContext(ctx, "go", "build", "-trimpath", "-buildvcs=false", "-ldflags", "-s -w", "-overlay", list, "-o", program, "./cmd/debvisor")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build the program %s: %w\n%s", name, err, out)
	}
	return program, nil
}

// uncheckedReads compares a small read with the same one that nobody checks, in turns at
// one process.
func (b *bench) uncheckedReads(ctx context.Context) error {
	program, err := b.buildWith(ctx, "unchecked", openings())
	if err != nil {
		return err
	}
	d, err := (&bench{binary: program, dir: b.dir}).startWhole(ctx, "access")
	if err != nil {
		return err
	}
	defer d.stop()
	leader, err := d.leader(ctx)
	if err != nil {
		return err
	}
	checked, err := d.load(leader.Address)
	if err != nil {
		return err
	}
	defer checked.close()
	d.key = ""
	unchecked, err := d.load(leader.Address)
	if err != nil {
		return err
	}
	defer unchecked.close()
	const path = "/v1/tenants/default?stale=true"
	var n atomic.Uint64
	rates, ratios, err := b.compare(ctx, uncheckedClients, []system{{"with checks", checked.get(path)}, {"without checks", unchecked.get(path)}}, &n)
	if err != nil {
		return err
	}
	b.add("small stale reads, 64 clients", fmt.Sprintf("%.0f/s", rates[0]), "", false)
	b.add("the same without key, rights and limits", fmt.Sprintf("%.0f/s", rates[1]), "", false)
	b.add("the former to the latter", fmt.Sprintf("%.2f", ratios[1]), "at least 0.8", ratios[1] >= 0.8)
	return nil
}
