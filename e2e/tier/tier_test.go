package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/internal/budget"
	"github.com/debvisor/debvisor/e2e/lint"
)

// orphans returns the tests that neither make test-all nor a step of make soak selects by its tag.
func orphans(t *testing.T, root string) (names []string, total int) {
	t.Helper()
	files, err := findTestFiles(root)
	if err != nil {
		t.Fatal(err)
	}
	steps := stepsOf("test", "check", "race", "e2e", "lab")
	steps = append(steps, slices.DeleteFunc(slices.Clone(tiers["soak"]), func(s step) bool { return s.requires == "" })...)
	for _, f := range files {
		for _, name := range f.tests {
			total++
			if !slices.ContainsFunc(steps, func(s step) bool { return slices.Contains(s.tests(f), name) }) {
				names = append(names, f.path+" "+name)
			}
		}
	}
	return names, total
}

func stepsOf(names ...string) (steps []step) {
	for _, name := range expand(names...) {
		steps = append(steps, tiers[name]...)
	}
	return steps
}

func moduleRoot(t *testing.T) string {
	t.Helper()
	root, err := lint.Root(".")
	if err != nil {
		t.Fatal(err)
	}
	return root
}

func TestEveryTestBelongsToATier(t *testing.T) {
	names, total := orphans(t, moduleRoot(t))
	for _, name := range names {
		t.Errorf("%s belongs to no tier; see docs/testing.md", name)
	}
	if total < 1000 {
		t.Errorf("found only %d tests", total)
	}
}

func TestEveryLabTestRunsInExactlyOneStep(t *testing.T) {
	files, err := findTestFiles(moduleRoot(t))
	if err != nil {
		t.Fatal(err)
	}
	runs := map[string]int{}
	for _, s := range stepsOf("lab") {
		before := len(runs)
		for _, f := range files {
			for _, name := range s.tests(f) {
				runs[f.path+" "+name]++
			}
		}
		if len(runs) == before {
			t.Errorf("step %s has no test of its own", s.name)
		}
	}
	whole := step{tags: labTags, requires: "lab"}
	for _, f := range files {
		for _, name := range whole.tests(f) {
			if n := runs[f.path+" "+name]; n != 1 {
				t.Errorf("%s %s runs in %d steps", f.path, name, n)
			}
		}
	}
}

func TestTestAndCheckDivideTheGate(t *testing.T) {
	files, err := findTestFiles(moduleRoot(t))
	if err != nil {
		t.Fatal(err)
	}
	known := map[string]bool{}
	quickByPackage := map[string]int{}
	for _, f := range files {
		var run []string
		for _, s := range stepsOf("test", "check") {
			run = append(run, s.tests(f)...)
		}
		untagged := step{}.tests(f)
		slices.Sort(run)
		slices.Sort(untagged)
		if !slices.Equal(run, untagged) {
			t.Errorf("%s: the gate runs %q of %q", f.path, run, untagged)
		}
		for _, name := range untagged {
			known[name] = true
		}
		if len(untagged) > 0 && !f.in([]string{"./e2e/..."}) {
			quickByPackage[filepath.Dir(f.path)] += len(quickStep.tests(f))
		}
	}
	for pkg, n := range quickByPackage {
		if n == 0 {
			t.Errorf("make test runs no test of %s", pkg)
		}
	}
	for _, name := range slowTests {
		if !known[name] {
			t.Errorf("slow.txt lists %s, which is no test of the gate", name)
		}
	}
}

func TestEveryTierReportsAMissedBudget(t *testing.T) {
	for name := range tiers {
		quick := budget.Compare(name, time.Minute)
		slow := budget.Compare(name, time.Hour)
		if name != "soak" && (!strings.Contains(quick, "(budget") || !strings.Contains(slow, "OVER")) {
			t.Errorf("%s: got %q and %q", name, quick, slow)
		}
	}
}

func TestOnlyMakeTestReusesResults(t *testing.T) {
	t.Setenv(coverEnv, "")
	files, err := findTestFiles(tagged(t))
	if err != nil {
		t.Fatal(err)
	}
	for _, fresh := range []bool{false, true} {
		args, err := quickStep.arguments(files, filter{fresh: fresh})
		if err != nil || slices.Contains(args, "-count=1") != fresh {
			t.Errorf("fresh=%v: got %q (%v)", fresh, args, err)
		}
		if all := quickStep.measured(t.TempDir(), "log.json", args); strings.HasPrefix(all[0], "-exec") != fresh {
			t.Errorf("fresh=%v: got %q; -exec turns the cache off", fresh, all)
		}
	}
	for name, steps := range tiers {
		if name != "test" && slices.ContainsFunc(steps, func(s step) bool { return s.cached }) {
			t.Errorf("%s reuses results", name)
		}
	}
}

func TestTheSlowestTestsArePrinted(t *testing.T) {
	const events = `{"Action":"pass","Package":"p","Test":"TestA","Elapsed":2}
{"Action":"pass","Package":"p","Test":"TestB/parallel","Elapsed":30}
{"Action":"pass","Package":"p","Test":"TestB","Elapsed":1}
{"Action":"pass","Package":"p","Test":"TestQuick","Elapsed":0.1}
{"Action":"pass","Package":"p","Elapsed":33}`
	log := filepath.Join(t.TempDir(), "log.json")
	if err := os.WriteFile(log, []byte(events), 0o600); err != nil {
		t.Fatal(err)
	}
	var sum summary
	if err := sum.read(log); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	sum.print(&out)
	if want := "SLOW   30s p TestB\nSLOW    2s p TestA\n4 passed, 0 failed, 0 skipped\n"; out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}
}

// plant writes a module. Each value is a build constraint, a newline, and the declarations of a test file.
func plant(t *testing.T, files map[string]string) string {
	t.Helper()
	root := t.TempDir()
	write := func(name, text string) {
		name = filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("go.mod", "module "+lint.Module+"\n\ngo 1.27\n")
	for name, text := range files {
		constraint, body, _ := strings.Cut(text, "\n")
		if constraint != "" {
			constraint = "//go:build " + constraint
		}
		write(name, constraint+"\n\npackage planted\n\nimport \"testing\"\n\n"+body+"\n")
	}
	return root
}

func tagged(t *testing.T) string {
	t.Helper()
	return plant(t, map[string]string{
		"api/gate_test.go":  "\nfunc TestGate(*testing.T) {}\nfunc TestMain(*testing.M) {}",
		"api/e2e_test.go":   "e2e\nfunc TestOne(*testing.T) {}\nfunc FuzzTwo(*testing.F) {}",
		"api/x/e2e_test.go": "e2e && !race\nfunc TestThree(*testing.T) {}",
		"api/lab_test.go":   "lab\nfunc TestLab(*testing.T) {}",
		"api/typo_test.go":  "labs\nfunc TestTypo(*testing.T) {}",
		"ha/race_test.go":   "race\nfunc TestNotRaced(*testing.T) {}",
	})
}

func TestTestsWithoutATierAreFound(t *testing.T) {
	got, _ := orphans(t, tagged(t))
	if want := []string{"api/typo_test.go TestTypo", "ha/race_test.go TestNotRaced"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRunAndPkgNarrowAStep(t *testing.T) {
	files, err := findTestFiles(tagged(t))
	if err != nil {
		t.Fatal(err)
	}
	e2e := step{tags: e2eTags, requires: "e2e"}
	for _, c := range []struct {
		step   step
		filter filter
		want   string
	}{
		{e2e, filter{}, "-run=^(FuzzTwo|TestOne|TestThree)$ ./api ./api/x"},
		{e2e, filter{packages: []string{"api/"}}, "-run=^(FuzzTwo|TestOne)$ ./api"},
		{e2e, filter{run: "Three|Gate", packages: []string{"./api/..."}}, "-run=^(TestThree)$ ./api/x"},
		{e2e, filter{run: "One/inner"}, "-run=^(TestOne)$/inner ./api"},
		{e2e, filter{run: "Gate"}, ""},
		{step{tags: labTags, requires: "lab"}, filter{packages: []string{"./..."}}, "-run=^(TestLab)$ ./api"},
		{step{}, filter{run: "Gate"}, "-run=Gate ./api"},
	} {
		args, err := c.step.arguments(files, c.filter)
		if got := strings.Join(args[min(3, len(args)):], " "); err != nil || got != c.want {
			t.Errorf("%+v: got %q (%v), want %q", c.filter, got, err, c.want)
		}
	}
	if (filter{run: "A/x|B"}).check(files) == nil || (filter{packages: []string{"./api", "./typo"}}).check(files) == nil {
		t.Error("a filter that omits requested tests was accepted")
	}
	if err := (filter{run: "(A|B)/x", packages: []string{"./api"}}).check(files); err != nil {
		t.Error(err)
	}
	if _, err := e2e.arguments(files, filter{run: "("}); err == nil {
		t.Error("an invalid pattern was accepted")
	}
}

func TestAStepReportsEveryKindOfFailure(t *testing.T) {
	gotestsum := filepath.Join(t.TempDir(), "gotestsum")
	build := exec.CommandContext(t.Context(), "go", "build", "-modfile=e2e/tools/go.mod", "-o", gotestsum, "gotest.tools/gotestsum")
	build.Dir = moduleRoot(t)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build gotestsum: %v\n%s", err, out)
	}
	t.Chdir(plant(t, map[string]string{
		"mixed/x_test.go": `
			func TestPass(t *testing.T) { t.Log("NOTE: a figure") }
			func TestFail(t *testing.T) { t.Error("wrong") }
			func TestSkip(t *testing.T) { t.Skip("requires KVM") }
			func TestBadSkip(t *testing.T) { t.Run("requires", func(t *testing.T) { t.Skip("flaky") }) }
			func TestLeak(t *testing.T) { print(string(make([]byte, 1021)), "can", "ary\n") }`,
		"broken/x_test.go": "\nfunc TestBroken(*testing.T) { undefined() }",
		"early/x_test.go":  "\nfunc TestMain(*testing.M) { println(\"can\" + \"ary\") }",
	}))
	run := func(pkg string) *summary {
		sum := &summary{}
		runStep(t.Context(), gotestsum, nil, "log.json", []string{"-vet=off", pkg}, sum)
		return sum
	}
	sum := run("./mixed")
	want := []string{
		"mixed TestFail", "mixed TestBadSkip/requires was skipped without saying what it requires", "mixed TestLeak printed a planted secret",
	}
	if !slices.Equal(sum.failed, want) || sum.passed != 2 || sum.skipped != 1 ||
		!slices.Equal(sum.notes, []string{"mixed TestPass: a figure"}) {
		t.Errorf("got %+v", sum)
	}
	for _, pkg := range []string{"./broken", "./early", "./missing"} {
		if sum := run(pkg); len(sum.failed) != 1 {
			t.Errorf("%s: got %+v, want one failure", pkg, sum)
		}
	}
	var out strings.Builder
	if (&summary{skipped: 1}).print(&out) || !strings.HasSuffix(out.String(), "\n0 passed, 1 failed, 1 skipped\n") {
		t.Errorf("a run without a test reports %q", out.String())
	}
}
