// Package compat_test checks that today's code still opens the data of every release, and offers what the manual of 1.3.0 shows.
package compat_test

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

var freeze = flag.Bool("freeze", false, "write the missing files of expected results in testdata; run this only in a released tree")

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// release is a cluster version whose data is frozen.
type release uint32

const version1, version2, version3, version4, version5, version6 release = 1, 2, 3, 4, 5, 6

var releases = []release{version1, version2, version3, version4, version5, version6}

// frozen returns the path of a file that the release wrote.
func (r release) frozen(name string) string {
	return filepath.Join("testdata", fmt.Sprint("v", r), name)
}

// expected reads a frozen result. With -freeze, it first writes the file if it does not exist.
func (r release) expected(t *testing.T, name string, compute func() string) string {
	t.Helper()
	if _, err := os.Stat(r.frozen(name)); *freeze && os.IsNotExist(err) {
		check(t, os.WriteFile(r.frozen(name), []byte(compute()), 0o644))
	}
	raw, err := os.ReadFile(r.frozen(name))
	check(t, err)
	return string(raw)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
