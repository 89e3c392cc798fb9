package main

import (
	"archive/zip"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/vuln/lib/vuln"
	"github.com/debvisor/debvisor/internal/service/vuln/lib/vuln/vulntest"
)

func vulnerabilities(ctx context.Context, b *bench) error {
	if err := matchInventories(ctx, b); err != nil {
		return err
	}
	d, err := b.startNodes(ctx, "vuln", 1)
	if err != nil {
		return err
	}
	defer d.stop()
	for _, entries := range []int64{16, 1 << 20} {
		file := filepath.Join(b.dir, "all.zip")
		if err := writeAdvisories(file, int(entries), int(api.GiB/entries)); err != nil {
			return err
		}
		cmd := exec.CommandContext(ctx, b.binary, "vuln", "feed", "import", "--force", file)
		cmd.Env = append(os.Environ(), "DEBVISOR_ADDR="+d.addresses[0], "DEBVISOR_CACERT="+d.ca, "DEBVISOR_KEY="+d.key)
		began := time.Now()
		peak, err := peakResident(cmd)
		if err := errors.Join(err, os.Remove(file)); err != nil {
			return err
		}
		b.add(fmt.Sprintf("import of 1 GiB in %d advisories, peak resident", entries),
			fmt.Sprintf("%s (%.0f s)", api.FormatSize(peak), time.Since(began).Seconds()), "at most 100 MiB", peak <= 100*api.MiB)
	}
	return nil
}

// peakResident runs a command and polls its high-water mark. The one in its rusage would include this process before the exec.
func peakResident(cmd *exec.Cmd) (int64, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	var kib int64
	for range time.Tick(5 * time.Millisecond) {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", cmd.Process.Pid))
		_, peak, _ := strings.Cut(string(status), "VmHWM:")
		if _, err := fmt.Sscan(peak, &kib); err != nil { // it has exited
			break
		}
	}
	if err := cmd.Wait(); err != nil {
		return 0, fmt.Errorf("%w: %s", err, &stderr)
	}
	return kib * api.KiB, nil
}

// writeAdvisories writes an uncompressed archive. A fifth of the advisories are about the kernel, and the rest about 2,000 packages.
func writeAdvisories(path string, count, bytesEach int) error {
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	archive := zip.NewWriter(file)
	for i := range count {
		a := vulntest.Advisory{ID: fmt.Sprint("DEBIAN-CVE-2026-", i), Ecosystem: "Debian:13", Package: fmt.Sprint("source", i/5%2000),
			Fixed: fmt.Sprintf("1:6.12.%d-1+deb13u1", i%101), Severity: []string{"low", "medium", "high"}[i%3]}
		if i%5 == 0 {
			a.Package = "linux"
		}
		text := a.JSON(time.Now())
		entry, err := archive.CreateHeader(&zip.FileHeader{Name: a.ID + ".json"})
		if err == nil {
			_, err = fmt.Fprintf(entry, `{"details":"%s",%s`, strings.Repeat("x", max(0, bytesEach-len(text))), text[1:])
		}
		if err != nil {
			return errors.Join(err, file.Close())
		}
	}
	return errors.Join(archive.Close(), file.Close())
}

func matchInventories(ctx context.Context, b *bench) error {
	const inventories, packages, advisories = 1000, 800, 50_000
	file := filepath.Join(b.dir, "match.zip")
	if err := writeAdvisories(file, advisories, 0); err != nil {
		return err
	}
	feed, err := vuln.Build(ctx, vuln.BuildOptions{Inputs: []string{file}, Dir: b.dir, Now: time.Now()})
	if err != nil {
		return err
	}
	defer func() { _ = feed.Close() }()
	var took time.Duration
	findings := 0
	for i := range inventories {
		inventory := vuln.Inventory{OS: "debian", Version: "13"}
		for p := range packages {
			inventory.Packages = append(inventory.Packages, vuln.Package{Name: fmt.Sprint("binary", p), Source: fmt.Sprint("source", i+p),
				Version: fmt.Sprintf("1:6.12.%d-1+deb13u%d", 85+(i+p)%16, i)})
		}
		inventory.Packages[0].Name = "linux-image-6.12-amd64"
		inventory.Packages[0].Source = "linux"
		began := time.Now()
		result := feed.Match(inventory, began)
		took += time.Since(began)
		if result.Unknown != "" {
			return errors.New(result.Unknown)
		}
		findings += len(result.Findings)
	}
	b.add("matching 1,000 inventories of 800 packages", fmt.Sprintf("%.1f s (%d findings each)", took.Seconds(), findings/inventories),
		"at most 10 s", took <= 10*time.Second)
	return nil
}
