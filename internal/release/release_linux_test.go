package release_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/internal/release"
)

func TestTheVersionIsANumber(t *testing.T) {
	if !regexp.MustCompile(`^[1-9]\d*\.\d+\.\d+(-rc\d+)?$`).MatchString(release.Version()) {
		t.Errorf("got %q", release.Version())
	}
}

func TestPackageVersionsNeverDecrease(t *testing.T) {
	for _, program := range []string{"git", "dpkg"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip("requires " + program)
		}
	}
	script, err := filepath.Abs("../../packaging/version.sh")
	if err != nil {
		t.Fatal(err)
	}
	const functions = `number() { mkdir -p internal/release; echo $1 >internal/release/VERSION; }
		commit() { git add .; GIT_COMMITTER_DATE=$1T00:00:00Z git -c user.name=a -c user.email=a@example.com commit -qm a --allow-empty; }
		`
	dir := t.TempDir()
	previous := "0.0.0+20991231000000.d94af1b2+dirty" // the form of the releases without a number
	for _, step := range []struct{ commands, want string }{
		{`number 1.0.0; "$0"`, "1.0.0"},
		{`git init -q -b main; commit 2030-01-01; "$0" --release`, "1.0.0"},
		{`git tag v1.0.0; "$0"`, "1.0.0"},
		{`commit 2030-01-02; "$0"`, "1.0.0+20300102000000"},
		{`"$0" --release`, ""},
		{`number 1.1.0-rc1; "$0"`, "1.1.0~rc1+20300102000000+dirty"},
		{`commit 2030-01-03; git tag v1.1.0; "$0" --release`, ""},
		{`mkdir archive; cd archive; number 1.1.0; "$0"`, "1.1.0"},
	} {
		cmd := exec.Command("bash", "-ec", functions+step.commands, script)
		cmd.Dir = dir
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "GIT_CONFIG_NOSYSTEM=1"}
		out, err := cmd.Output()
		got := strings.TrimSpace(string(out))
		if got != step.want || (err != nil) != (step.want == "") {
			t.Fatalf("%s: got %q and %v, want %q", step.commands, got, err, step.want)
		}
		if got == "" {
			continue
		}
		if err := exec.Command("dpkg", "--compare-versions", got, "ge", previous).Run(); err != nil {
			t.Errorf("%s sorts below %s: %v", got, previous, err)
		}
		previous = got
	}
}
