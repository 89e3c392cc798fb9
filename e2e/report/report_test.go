package main_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// build makes the program once for a test and returns its path.
func build(t *testing.T) string {
	t.Helper()
	bin := filepath.Join(t.TempDir(), "report")
	if out, err := exec.Command("go", "build", "-o", bin, ".").CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	return bin
}

// run runs the program in a module of its own that has the given files.
func run(t *testing.T, bin string, files map[string]string, args ...string) (output string, status int) {
	t.Helper()
	dir := t.TempDir()
	files["go.mod"] = "module github.com/debvisor/debvisor\n\ngo 1.26\n"
	for name, source := range files {
		name = filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(source), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.Command(bin, args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "GOFLAGS=-mod=mod", "GOWORK=off")
	out, err := cmd.CombinedOutput()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		t.Fatal(err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

func lastLine(output string) string {
	lines := strings.Split(strings.TrimRight(output, "\n"), "\n")
	return lines[len(lines)-1]
}

func testFile(body string) string {
	imports := "import \"testing\"\n"
	for _, name := range []string{"os", "strings"} {
		if strings.Contains(body, name+".") {
			imports += "import \"" + name + "\"\n"
		}
	}
	return "package planted\n\n" + imports + "\n" + body + "\n"
}

// unsteady fails when it runs for the first time in its folder.
const unsteady = `
func TestOnce(t *testing.T) {
	t.Run("inner", func(t *testing.T) {
		if f, err := os.OpenFile("ran", os.O_CREATE|os.O_EXCL, 0o600); err == nil {
			f.Close()
			t.Error("a late wheel")
		}
	})
}
`

const pass = "func TestPass(t *testing.T) {}"

// planted is a package, how it is run, and what the report has to say.
type planted struct {
	name, body string
	args       []string
	last       string
	status     int
	contains   []string
}

func TestReportTellsWhatHappened(t *testing.T) {
	t.Parallel()
	checkReports(t, []planted{
		{"pass", pass, nil, "1 passed, 0 failed, 0 skipped", 0, nil},
		{"fail", pass + "\nfunc TestFail(t *testing.T) { t.Error(\"broken wheel\") }", nil,
			"1 passed, 1 failed, 0 skipped", 1, []string{"== failed\n      unit planted TestFail\n        |     x_test.go:6: broken wheel\n"}},
		{"failing subtest counts once", "func TestFail(t *testing.T) {\n\tt.Run(\"a\", func(t *testing.T) { t.Error(\"x\") })\n\tt.Run(\"b\", func(t *testing.T) {})\n}", nil,
			"1 passed, 1 failed, 0 skipped", 1, []string{"TestFail/a"}},
		{"subtest fails for its parent", "func TestFail(t *testing.T) {\n\tt.Run(\"a\", func(*testing.T) { t.Fatal(\"a flat tyre\") })\n}", nil,
			"0 passed, 1 failed, 0 skipped", 1, []string{"TestFail/a\n", "a flat tyre"}},
		{"parent fails by itself", "func TestFail(t *testing.T) {\n\tt.Run(\"b\", func(t *testing.T) {})\n\tt.Error(\"after\")\n}", nil,
			"1 passed, 1 failed, 0 skipped", 1, []string{"after"}},
		{"skip with a reason", pass + "\nfunc TestSkip(t *testing.T) { t.Skip(\"requires KVM\") }", nil,
			"1 passed, 0 failed, 1 skipped", 0, []string{"TestSkip", "requires KVM"}},
		{"skip without a reason", pass + "\nfunc TestSkip(t *testing.T) { t.Skip(\"flaky\") }", nil,
			"1 passed, 1 failed, 0 skipped", 1, []string{"flaky", "refused"}},
		{"note of a test that passed", "func TestNote(t *testing.T) { t.Log(\"NOTE: a wheel was changed\") }", nil,
			"1 passed, 0 failed, 0 skipped", 0, []string{"== noted: 1\n      unit planted TestNote: a wheel was changed\n"}},
		{"panic", "func TestPanic(t *testing.T) { panic(\"no ground\") }", nil,
			"0 passed, 1 failed, 0 skipped", 1, []string{"no ground"}},
		{"exit", "func TestMain(m *testing.M) { panic(\"early\") }", nil,
			"0 passed, 1 failed, 0 skipped", 1, []string{"early"}},
		{"timeout", pass + "\nfunc TestHang(t *testing.T) { <-make(chan int) }", []string{"-test", "unit: -timeout 1s ./planted"},
			"1 passed, 1 failed, 0 skipped", 1, []string{"TestHang", "timed out"}},
		{"does not build", "func TestBroken(t *testing.T) { undefinedName() }", nil,
			"0 passed, 1 failed, 0 skipped", 1, []string{"undefinedName"}},
		{"nothing ran", "", nil, "0 passed, 1 failed, 0 skipped", 1, nil},
		{"unknown package", pass, []string{"-test", "unit: ./nope"},
			"0 passed, 1 failed, 0 skipped", 1, []string{"nope"}},
		{"left out", pass, []string{"-test", "unit: ./... !./left", "-check", "go version"},
			"2 passed, 0 failed, 0 skipped", 0, nil},
		{"check", pass, []string{"-check", "go no-such-command", "-test", "unit: ./planted"},
			"1 passed, 1 failed, 0 skipped", 1, []string{"no-such-command"}},
	})
}

// TestWhoPrintsASecretFails plants leaks in tests that pass, in the output of a
// package as a whole, and in a check.
func TestWhoPrintsASecretFails(t *testing.T) {
	t.Parallel()
	const whole = "\"can\" + \"ary olive\"" // in the source it is no secret
	key := "\"dvk_ci_\" + strings.Repeat(\"k7\", 26)"
	checkReports(t, []planted{
		{"a value", pass + "\nfunc TestLeak(t *testing.T) { t.Log(\"logged in with\", " + whole + ") }", nil,
			"2 passed, 1 failed, 0 skipped", 1, []string{"FAIL  unit planted TestLeak printed a planted secret"}},
		{"a key", "func TestLeak(t *testing.T) { t.Run(\"inner\", func(t *testing.T) { t.Log(" + key + ") }) }", nil,
			"1 passed, 1 failed, 0 skipped", 1, []string{"FAIL  unit planted TestLeak/inner printed an API key"}},
		{"in a long line", "func TestLeak(t *testing.T) { os.Stdout.WriteString(strings.Repeat(\"x\", 1021) + " + whole + " + strings.Repeat(\"y\", 9000) + \"\\n\") }", nil,
			"1 passed, 1 failed, 0 skipped", 1, []string{"printed a planted secret"}},
		{"before the tests", pass + "\nfunc TestMain(m *testing.M) { os.Stderr.WriteString(" + whole + " + \"\\n\"); os.Exit(m.Run()) }", nil,
			"1 passed, 1 failed, 0 skipped", 1, []string{"FAIL  unit planted printed a planted secret"}},
		{"a check", pass, []string{"-check", "go env GOFLAGS", "-check", "printf can%s ary", "-test", "unit: ./planted"},
			"2 passed, 1 failed, 0 skipped", 1, []string{"FAIL  printf can%s ary printed a planted secret"}},
	})
}

func TestFailedTestsAreAskedAgain(t *testing.T) {
	t.Parallel()
	checkReports(t, []planted{
		{"unsteady", pass + unsteady, []string{"-again", "-test", "unit: ./planted"},
			"2 passed, 0 failed, 0 skipped", 0, []string{"a late wheel", "== unsteady", "unit planted TestOnce/inner\n"}},
		{"unsteady counts without -again", pass + unsteady, nil, "1 passed, 1 failed, 0 skipped", 1, []string{"a late wheel"}},
		{"fails again", "func TestFail(t *testing.T) { t.Error(\"broken wheel\") }", []string{"-again", "-test", "unit: ./planted"},
			"0 passed, 1 failed, 0 skipped", 1, []string{"broken wheel", "it fails alone as well"}},
		{"a broken promise is not asked again", strings.ReplaceAll(unsteady, "a late wheel", "VM 1 runs twice"), []string{"-again", "-test", "unit: ./planted"},
			"0 passed, 1 failed, 0 skipped", 1, []string{"runs twice"}},
		{"what depends on its input alone is not asked again", pass, []string{"-again", "-test", "unit: ./fsm"},
			"0 passed, 1 failed, 0 skipped", 1, []string{"a late wheel"}},
		{"too many are not asked again", "func TestMany(t *testing.T) {\n\tfor i := range 4 {\n\t\tt.Run(string(rune('a'+i)), func(t *testing.T) { t.Error(\"x\") })\n\t}\n}",
			[]string{"-again", "-test", "unit: ./planted"}, "0 passed, 4 failed, 0 skipped", 1, nil},
	})
}

func checkReports(t *testing.T, tests []planted) {
	t.Helper()
	bin := build(t)
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			files := map[string]string{"planted/x_test.go": testFile(tt.body), "left/x_test.go": testFile(pass)}
			if slices.Contains(tt.args, "unit: ./fsm") {
				files["fsm/x_test.go"] = testFile(unsteady)
			}
			if tt.name == "nothing ran" {
				files["planted/x_test.go"] = "package planted\n"
			}
			args := tt.args
			if args == nil {
				args = []string{"-test", "unit: ./planted/..."}
			}
			output, status := run(t, bin, files, args...)
			if lastLine(output) != tt.last || status != tt.status {
				t.Errorf("ends with %q and status %d, want %q and %d\n%s", lastLine(output), status, tt.last, tt.status, output)
			}
			for _, s := range tt.contains {
				if !strings.Contains(output, s) {
					t.Errorf("output lacks %q\n%s", s, output)
				}
			}
		})
	}
}

func TestReportRefusesUnknownSteps(t *testing.T) {
	t.Parallel()
	bin := build(t)
	for _, args := range [][]string{{}, {"-test"}, {"-test", "./..."}, {"-check", " "}, {"-chek", "x"}} {
		output, status := run(t, bin, map[string]string{}, args...)
		if status != 2 || !strings.HasPrefix(output, "report: ") {
			t.Errorf("report %q: status %d, want 2\n%s", args, status, output)
		}
	}
}

func TestAPageKeepsWhatTestsFound(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "proof", "page.md")
	output, status := run(t, build(t), map[string]string{
		"planted/planted_test.go": testFile(`
func TestTime(t *testing.T) { t.Log("it took 11 s") }
func TestBoard(t *testing.T) { t.Skip("requires a management board") }
func TestQuiet(t *testing.T) { t.Log("2026-12-25T22:35:07.313Z [INFO]  node1: this node leads") }
func TestSeeds(t *testing.T) {
	t.Run("seed_1", func(t *testing.T) {})
	t.Run("seed_2", func(t *testing.T) { t.Log("a part speaks") })
	t.Log("faults: " + strings.Repeat("cut 1, ", 700) + "all of them")
}
func TestLate(t *testing.T) {
	t.Log("NOTE: 99 of 100 took 16 s, MISSED")
	t.Error("too slow")
	t.Log("a log:\n" + strings.Repeat("supervisor\n", 10000))
}`),
	}, "-page", file, "-test", "hosts: ./planted")
	raw, err := os.ReadFile(file)
	if status != 1 || err != nil {
		t.Fatalf("status %d, %v:\n%s", status, err, output)
	}
	for _, want := range []string{
		"## hosts", "TestTime", "it took 11 s", "TestBoard: ", "requires a management board", "4 tests passed, 1 failed, 1 were skipped",
		"`planted`: 1 passed that have no figures: TestQuiet\n", ", in 2 parts\n", "  - seed 2: a part speaks\n", "cut 1, all of them\n",
		": **FAILED**\n  - 99 of 100 took 16 s, MISSED\n  - too slow\n",
	} {
		if !strings.Contains(string(raw), want) {
			t.Errorf("the page does not say %q:\n%s", want, raw)
		}
	}
}
