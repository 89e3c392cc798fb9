// Package vulntest writes small vulnerability feeds for tests and demos.
package vulntest

import (
	"archive/zip"
	"bytes"
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"time"

	"github.com/debvisor/debvisor/internal/service/vuln/lib/vuln"
)

// Advisory affects all versions of a package before Fixed.
type Advisory struct {
	ID        string
	Ecosystem string // e.g. Debian:13
	Package   string
	Fixed     string // empty: there is no fix
	Severity  string // low, medium, high or critical; empty: unrated
	CVEs      []string
}

type object = map[string]any

// JSON returns the advisory in the OSV format.
func (a Advisory) JSON(modified time.Time) []byte {
	events := []object{{"introduced": "0"}}
	if a.Fixed != "" {
		events = append(events, object{"fixed": a.Fixed})
	}
	return must(json.Marshal(object{"id": a.ID, "modified": modified.UTC(), "upstream": a.CVEs, "affected": []object{{
		"package":            object{"ecosystem": a.Ecosystem, "name": a.Package},
		"ranges":             []object{{"type": "ECOSYSTEM", "events": events}},
		"ecosystem_specific": object{"urgency": a.Severity},
	}}}))
}

// Zip returns an archive like OSV's all.zip.
func Zip(modified time.Time, advisories ...Advisory) []byte {
	var out bytes.Buffer
	archive := zip.NewWriter(&out)
	for _, a := range advisories {
		entry := must(archive.Create(a.ID + ".json"))
		must(entry.Write(a.JSON(modified)))
	}
	check(archive.Close())
	return out.Bytes()
}

// KEV returns a list of exploited vulnerabilities. It has one more entry, because an empty list is refused.
func KEV(released time.Time, cves ...string) []byte {
	entries := []object{{"cveID": "CVE-1999-0000"}}
	for _, id := range cves {
		entries = append(entries, object{"cveID": id})
	}
	return must(json.Marshal(object{"dateReleased": released.UTC(), "vulnerabilities": entries}))
}

// Feed writes a file for vuln.Open, and returns its path.
func Feed(t interface{ TempDir() string }, now time.Time, exploited []string, advisories ...Advisory) string {
	inputs := t.TempDir()
	check(os.WriteFile(filepath.Join(inputs, "all.zip"), Zip(now, advisories...), 0o600))
	check(os.WriteFile(filepath.Join(inputs, "kev.json"), KEV(now, exploited...), 0o600))
	dir := t.TempDir()
	feed := must(vuln.Build(context.Background(), vuln.BuildOptions{Inputs: []string{inputs}, Dir: dir, Now: now}))
	check(feed.Close())
	return filepath.Join(dir, must(os.ReadDir(dir))[0].Name())
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
