package vuln_test

import (
	"archive/zip"
	"bytes"
	"cmp"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/vuln/lib/vuln"
	"github.com/debvisor/debvisor/internal/service/vuln/lib/vuln/vulntest"
)

var today = time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)

func write(t testing.TB, path, content string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func build(t testing.TB, o vuln.BuildOptions, files ...string) (*vuln.Feed, error) {
	o.Dir = t.TempDir()
	o.Now = cmp.Or(o.Now, today)
	for i, content := range files {
		o.Inputs = append(o.Inputs, write(t, filepath.Join(o.Dir, fmt.Sprint(i)), content))
	}
	feed, err := vuln.Build(t.Context(), o)
	if err == nil {
		t.Cleanup(func() { _ = feed.Close() })
	}
	return feed, err
}

func mustBuild(t testing.TB, o vuln.BuildOptions, files ...string) *vuln.Feed {
	t.Helper()
	feed, err := build(t, o, files...)
	if err != nil {
		t.Fatal(err)
	}
	return feed
}

// archive has count advisories for zlib before version 2.
func archive(ecosystem string, count int, modified time.Time) string {
	var all []vulntest.Advisory
	for i := range count {
		all = append(all, vulntest.Advisory{ID: fmt.Sprint("A-", i), Ecosystem: ecosystem, Package: "zlib", Fixed: "2"})
	}
	return string(vulntest.Zip(modified, all...))
}

// stored returns an uncompressed zip file, with as many directories before its files.
func stored(t *testing.T, directories int, files map[string]string) string {
	var out bytes.Buffer
	w := zip.NewWriter(&out)
	for range directories {
		_, _ = w.Create("d/") // Close returns the error
	}
	for name, content := range files {
		entry, _ := w.CreateHeader(&zip.FileHeader{Name: name})
		_, _ = io.WriteString(entry, content)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

func TestEveryFormOfAFeedIsRead(t *testing.T) {
	t.Parallel()
	zlib := affected("Debian:13", "zlib", "2")
	one := advisory("A", "", zlib)
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, err := io.WriteString(w, one)
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	for name, file := range map[string]string{
		"gzip":             packed.String(),
		"zip from a Mac":   stored(t, 1, map[string]string{"d/A.JSON": "\ufeff" + one, "__MACOSX/._A.json": "\x00", "README": "text"}),
		"zip64":            stored(t, 1<<16, map[string]string{"A.json": one}),
		"long description": advisory("A", `"details":"`+strings.Repeat(`\u00e4\"\\x`, 300_000)+`",`, zlib),
	} {
		feed := mustBuild(t, vuln.BuildOptions{}, file)
		if got := outcome(feed.Find(inventoryOf(t, "debian:13", "zlib 1"))); got != "A=5" {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

func TestABrokenFeedIsRefused(t *testing.T) {
	t.Parallel()
	one := advisory("A", "", affected("Debian:13", "zlib", "2"))
	good := stored(t, 0, map[string]string{"A.json": one})
	for name, file := range map[string]string{
		"empty file":       "",
		"web page":         "<html>",
		"empty zip":        stored(t, 0, nil),
		"truncated zip":    good[:len(good)-10],
		"flipped bit":      strings.Replace(good, "zlib", "zlic", 1),
		"one broken entry": stored(t, 0, map[string]string{"A.json": one, "B.json": one[:len(one)-1]}),
		"two documents":    one + one,
		"other ecosystem":  archive("PyPI", 1, today),
		"empty KEV list":   `{"vulnerabilities":[]}`,
		"enormous value":   `{"credits":[` + strings.Repeat("1,", 3<<20) + "1]," + one[1:],
	} {
		if _, err := build(t, vuln.BuildOptions{Force: true}, good, file); api.CodeOf(err) != api.CodeInvalid {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestAnImportKeepsOtherSourcesAndRefusesWorseOnes(t *testing.T) {
	t.Parallel()
	first := mustBuild(t, vuln.BuildOptions{}, archive("Debian:13", 4, today))
	later := today.AddDate(0, 0, 3)
	both := mustBuild(t, vuln.BuildOptions{Previous: first, Now: later}, archive("AlmaLinux:9", 1, later))
	got := both.Match(inventoryOf(t, "debian:13", "zlib 1"), later)
	if len(got.Findings) != 4 || !got.ValidUntil.Equal(today.Add(api.VulnDataAgeMax)) {
		t.Errorf("the kept source gives %+v", got)
	}
	for name, file := range map[string]string{
		"older":           archive("Debian:13", 4, today.Add(-time.Hour)),
		"smaller":         archive("Debian:13", 1, today),
		"another release": archive("Debian:12", 4, today),
	} {
		if _, err := build(t, vuln.BuildOptions{Previous: both}, file); api.CodeOf(err) != api.CodeConflict {
			t.Errorf("%s: got %v", name, err)
		}
		mustBuild(t, vuln.BuildOptions{Previous: both, Force: true}, file)
	}
}

func TestAStaleMirrorGivesScoresForOneDay(t *testing.T) {
	t.Parallel()
	old := archive("Debian:13", 1, today.AddDate(0, -2, 0))
	inv := inventoryOf(t, "debian:13", "zlib 2")
	feed := mustBuild(t, vuln.BuildOptions{Download: "debian"}, old)
	if got := feed.Match(inv, today); got.Unknown != "" || len(got.Notes) != 1 {
		t.Errorf("at first: got %+v", got)
	}
	tomorrow := today.AddDate(0, 0, 1)
	feed = mustBuild(t, vuln.BuildOptions{Download: "debian", Previous: feed, Now: tomorrow}, old)
	if got := feed.Match(inv, tomorrow); got.Unknown == "" {
		t.Errorf("after the next download: got %+v", got)
	}
}

func TestAReleaseThatIsOnlyMentionedIsUnknown(t *testing.T) {
	t.Parallel()
	feed := mustBuild(t, vuln.BuildOptions{}, archive("AlmaLinux:9", 100, today),
		advisory("B", "", affected("AlmaLinux:9", "vim", "2"), affected("AlmaLinux:8", "vim", "2")))
	if got := outcome(feed.Find(inventoryOf(t, "almalinux:8", "zlib 1"))); got != "unknown" {
		t.Errorf("got %q", got)
	}
}

func TestEntriesSurviveSeveralRunsAndBlocks(t *testing.T) {
	t.Parallel()
	const advisories, packages = 100, 80
	long := strings.Repeat("0", 190)
	var all []string
	var list strings.Builder
	for i := range packages {
		all = append(all, affected("Debian:13", fmt.Sprint(long, i), "1"+long))
		fmt.Fprintf(&list, "%s%d 1\n", long, i)
	}
	files := map[string]string{}
	for i := range advisories {
		files[fmt.Sprint(i, ".json")] = advisory(fmt.Sprint("ADVISORY-", i), "", all...)
	}
	got := mustBuild(t, vuln.BuildOptions{}, stored(t, 0, files)).Find(inventoryOf(t, "debian:13", list.String()))
	if len(got.Findings) != advisories*packages {
		t.Errorf("got %d findings; unknown: %s", len(got.Findings), got.Unknown)
	}
}

func FuzzBuild(f *testing.F) {
	f.Add(archive("Debian:13", 2, today))
	f.Add(advisory("A", cvssCritical, affected("Debian:13", "zlib", "2", urgencyLow)))
	f.Add(string(vulntest.KEV(today)))
	f.Fuzz(func(t *testing.T, file string) {
		feed, err := build(t, vuln.BuildOptions{}, file)
		if err == nil {
			feed.Match(inventoryOf(t, "debian:13", "zlib 1"), today)
		} else if api.CodeOf(err) != api.CodeInvalid {
			t.Error(err)
		}
	})
}

func FuzzOpen(f *testing.F) {
	seed, err := io.ReadAll(sampleFeed(f).Content())
	if err != nil {
		f.Fatal(err)
	}
	f.Add(string(seed))
	f.Add(string(seed[:len(seed)-1]))
	f.Fuzz(func(t *testing.T, file string) {
		if feed, err := vuln.Open(write(t, filepath.Join(t.TempDir(), "feed"), file)); err == nil {
			feed.Match(inventoryOf(t, "debian:13", "xz 2"), today)
			_ = feed.Close()
		}
	})
}
