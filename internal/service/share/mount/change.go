package mount

import (
	"context"
	"crypto/rand"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"
	"time"

	"github.com/debvisor/debvisor/plugins"
)

const (
	commandPrefix  = "share-"
	commandTimeout = 30 * time.Minute // for apt; systemd limits a mount
)

//go:embed change.sh
var script string

// header marks the units of this node. Another agent on the same host, e.g. of a test cluster, leaves them alone.
func (m *Mounter) header() string {
	return fmt.Sprintf("# Managed by the debvisor node in %q.", m.DataDir)
}

// read is empty for a missing file.
func (m *Mounter) read(name string) string {
	text, _ := fs.ReadFile(m.Root, strings.TrimPrefix(name, "/"))
	return string(text)
}

// ownUnit returns the text of the unit for a mount point, if this node has installed one.
func (m *Mounter) ownUnit(point string) string {
	text := m.read(path.Join(unitDir, unitName(point)))
	if !strings.HasPrefix(text, m.header()+"\n") {
		return ""
	}
	return text
}

// installed returns the source and mount point of each unit of this node.
func (m *Mounter) installed() (specs []Spec) {
	files, _ := fs.Glob(m.Root, unitDir+"/*.mount") // the pattern is valid
	for _, file := range files {
		text := m.read(file)
		point := setting(text, "Where")
		if m.ownUnit(point) != "" {
			specs = append(specs, Spec{Source: sourceOf(text), Point: point})
		}
	}
	return specs
}

// converge brings one mount point to its goal. It never forces an unmount, so a share that is in use stays.
func (m *Mounter) converge(ctx context.Context, goal Goal, a *attempt) error {
	have := m.ownUnit(goal.Point)
	if goal.Source == "" {
		return m.change(ctx, "remove", goal.Spec, "")
	}
	if have == "" {
		err := m.obstacle(ctx, goal.Spec)
		if err != nil || m.verify(goal.Spec) == nil { // an administrator has mounted it
			return err
		}
	}
	credentials, unread := m.newCredentials(ctx, goal, a)
	moved := sourceOf(have) != goal.Source
	if unread != nil && moved { // otherwise the installed credentials may still work
		return unread
	}
	if have != "" && (moved || credentials != "") {
		if err := m.unmount(ctx, goal); err != nil {
			return err
		}
	}
	if credentials != "" {
		if err := m.change(ctx, "credentials", goal.Spec, credentials); err != nil {
			return err
		}
	}
	if want := goal.unit(m.header()); want != have {
		if err := m.change(ctx, "install", goal.Spec, want); err != nil {
			return err
		}
	}
	return errors.Join(unread, m.start(ctx, goal.Spec))
}

func (m *Mounter) unmount(ctx context.Context, goal Goal) error {
	if goal.Busy && !errors.Is(m.verify(goal.Spec), errNotMounted) {
		return errors.New("the former mount stays until the running tasks of the store have ended")
	}
	return m.change(ctx, "stop", goal.Spec, "")
}

func (m *Mounter) start(ctx context.Context, s Spec) error {
	if m.verify(s) == nil {
		return nil
	}
	if err := m.obstacle(ctx, s); err != nil {
		return err
	}
	if err := m.change(ctx, "start", s, ""); err != nil {
		return err
	}
	return m.verify(s)
}

// newCredentials returns the credentials file if it has to be written. Each revision is read once, because reads are audited.
func (m *Mounter) newCredentials(ctx context.Context, goal Goal, a *attempt) (string, error) {
	if !goal.smb() {
		return "", nil
	}
	if a.secret == nil {
		secret, err := m.Credential(ctx, goal.Name)
		if err != nil {
			return "", fmt.Errorf("read its credential: %w", err)
		}
		a.secret = secret
	}
	text, err := credentialsText(a.secret)
	if text == m.read(credentialsFile(goal.Point)) {
		return "", err
	}
	return text, err
}

// change runs a verb of change.sh. Only input may hold a secret.
func (m *Mounter) change(ctx context.Context, verb string, s Spec, input string) error {
	result, output, err := plugins.RunCommand(ctx, m.Runner, plugins.Command{
		ID:      commandPrefix + rand.Text(),
		Argv:    []string{"sh", "-c", script, "change.sh", verb, unitName(s.Point), s.Point, credentialsFile(s.Point)},
		Env:     []string{"FILE_SYSTEM=" + s.fileSystem(), "PACKAGES=" + strings.Join(s.Packages(), " ")},
		Stdin:   []byte(input),
		Timeout: commandTimeout,
	})
	if err != nil || result.Exit == 0 {
		return err
	}
	text := strings.ReplaceAll(string(output), unitName(s.Point)+": ", "")
	return fmt.Errorf("%s %s: %s", verb, unitName(s.Point), strings.ReplaceAll(strings.TrimSpace(text), "\n", "; "))
}
