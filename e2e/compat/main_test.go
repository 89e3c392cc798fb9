// Package compat_test checks that today's code still opens the data and offers the interfaces of released versions.
package compat_test

import (
	"flag"
	"os"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

var freeze = flag.Bool("freeze", false, "write the missing files of expected results in testdata; run this only in a released tree")

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// frozen returns the path of a file that the release of cluster version 1 wrote.
func frozen(name string) string { return filepath.Join("testdata", "v1", name) }

// expected reads a frozen result. With -freeze, it first writes the file if it does not exist.
func expected(t *testing.T, name string, compute func() string) string {
	t.Helper()
	if _, err := os.Stat(frozen(name)); *freeze && os.IsNotExist(err) {
		check(t, os.WriteFile(frozen(name), []byte(compute()), 0o644))
	}
	raw, err := os.ReadFile(frozen(name))
	check(t, err)
	return string(raw)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
