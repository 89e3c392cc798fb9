package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/spec"
	"github.com/debvisor/debvisor/internal/lib/atomicfile"
	"github.com/debvisor/debvisor/internal/service/app/lib/appcatalog"
)

const catalogValidDefault = 90 * 24 * time.Hour

type catalogBuild struct {
	variableFlags
	name, out string
	serial    uint64
	validFor  time.Duration
}

func buildCatalogCommand(a *app) *cobra.Command {
	var b catalogBuild
	cmd := &cobra.Command{Use: "build DIRECTORY", Short: "Build the index of your own catalog",
		Long: `Checks the apps in a directory, and writes the index to sign with minisign. It
needs no cluster.

Each version is a file APP/VERSION.hcl, whose first comment line describes it.
The optional file withdrawn.txt has lines of the form APP@VERSION REASON. Use
--var to give example values for variables that have no default.`,
		Example: "  debvisor catalog build apps --name corp", Args: exactly("DIRECTORY"),
		RunE: func(cmd *cobra.Command, args []string) error { return b.run(a, cmd, args[0]) }}
	s := cmd.Flags()
	s.StringVar(&b.name, "name", "", "name of the catalog (default: that of the previous index, or of the directory)")
	s.StringVar(&b.out, "out", "", "file to write; a previous index is replaced (default: DIRECTORY/index.json)")
	s.Uint64Var(&b.serial, "serial", 0, "serial number, which must rise with each index (default: the Unix time)")
	s.DurationVar(&b.validFor, "valid-for", catalogValidDefault, "time until the index expires")
	b.flags(cmd)
	return cmd
}

// previousIndex returns an empty index if the file does not exist.
func previousIndex(file string) (*api.CatalogIndex, error) {
	raw, err := readCatalogFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return &api.CatalogIndex{}, nil
	}
	if err != nil {
		return nil, err
	}
	index, err := appcatalog.Decode(raw)
	if err != nil {
		return nil, fmt.Errorf("%s exists, and is not a catalog index; delete it, or choose another file with --out", file)
	}
	return index, nil
}

func (b *catalogBuild) run(a *app, cmd *cobra.Command, directory string) error {
	if b.validFor < time.Second {
		return usage(cmd, "--valid-for must be at least 1s")
	}
	if info, err := os.Stat(directory); err != nil || !info.IsDir() {
		return usage(cmd, "%q is not a directory", directory)
	}
	absolute, err := filepath.Abs(directory)
	if err != nil {
		return err
	}
	examples, err := b.values(a, cmd)
	if err != nil {
		return err
	}
	out := cmp.Or(b.out, filepath.Join(directory, catalogIndexFile))
	previous, err := previousIndex(out)
	if err != nil {
		return err
	}
	now := time.Now().UTC()
	index := &api.CatalogIndex{Format: api.CatalogFormat, Name: cmp.Or(b.name, previous.Name, spec.SetName(absolute)),
		Serial: cmp.Or(b.serial, max(uint64(now.Unix()), previous.Serial+1)), Expires: now.Add(b.validFor).Truncate(time.Second)}
	warn := func(text string) { a.notef("%s%s", api.PlanWarning, clean(text)) }
	builder := appcatalog.Builder{Files: os.DirFS(directory), Examples: examples, Warn: warn}
	if err := builder.Build(cmd.Context(), index); err != nil {
		return err
	}
	if err := checkSuccessor(previous, index); err != nil {
		return err.Do("%s; if %s was never published, delete it instead", err.Next, out)
	}
	raw, err := appcatalog.Encode(index)
	if err != nil {
		return err
	}
	if err := atomicfile.Write(out, raw, 0o644); err != nil {
		return err
	}
	return a.result(index, "wrote %s with serial %d, valid until %s\nsign it with: minisign -Sm %[1]s",
		clean(out), index.Serial, index.Expires.Format(time.DateOnly))
}

// checkSuccessor refuses an index that every cluster with the previous one would refuse.
func checkSuccessor(previous, index *api.CatalogIndex) *api.Error {
	if index.Serial <= previous.Serial {
		return api.Errorf(api.CodeInvalid, "the previous index has the serial %d", previous.Serial).Do("use a higher one")
	}
	for _, old := range previous.Apps {
		for _, app := range index.Apps {
			if app.Ref() == old.Ref() && app.Digest() != old.Digest() {
				return api.Errorf(api.CodeInvalid, "%s differs from the previous index", app.Ref()).Do("release the change as a new version")
			}
		}
	}
	return nil
}
