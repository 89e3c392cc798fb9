//go:build e2e

package vuln_test

import (
	"fmt"
	"math/rand/v2"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/internal/service/vuln/lib/vuln"
)

// similarVersions returns valid pairs that differ in a few pieces, so that comparisons reach their ends.
func similarVersions(format vuln.Format, count int) (pairs [][2]string) {
	random := rand.New(rand.NewPCG(1, 2))
	pieces := strings.Split("|0|00|1|01|2|10|99999999999999999999|a|Z|rc|el9|.|.|+|~|^|_|-", "|")
	for len(pairs) < count {
		parts := []string{"", "1", "", "", "", "-", "", "", ""}
		mutated := func(changes int) string {
			for range changes {
				parts[[]int{2, 3, 4, 6, 7, 8}[random.IntN(6)]] = pieces[random.IntN(len(pieces))]
			}
			if random.IntN(8) == 0 {
				parts[0] = []string{"0:", "2:", "10:"}[random.IntN(3)]
			}
			return strings.Join(parts, "")
		}
		pair := [2]string{mutated(8), mutated(1 + random.IntN(2))}
		if format.Valid(pair[0]) && format.Valid(pair[1]) {
			pairs = append(pairs, pair)
		}
	}
	return pairs
}

func TestVersionsAgreeWithThePackageManagers(t *testing.T) {
	t.Parallel()
	const dpkg = `while read a b; do
		if dpkg --compare-versions $a lt $b; then echo -1; elif dpkg --compare-versions $a gt $b; then echo 1; else echo 0; fi; done`
	const rpm = `%{lua: for line in io.lines() do local a, b = line:match("(.*) (.*)"); io.write(rpm.vercmp(a, b), "\n") end}`
	for program, c := range map[string]struct {
		format  vuln.Format
		count   int
		command *exec.Cmd
	}{"dpkg": {vuln.Deb, 5000, exec.Command("sh", "-c", dpkg)}, "rpm": {vuln.RPM, 100_000, exec.Command("rpm", "--eval", rpm)}} {
		t.Run(program, func(t *testing.T) {
			if _, err := exec.LookPath(program); err != nil {
				t.Skip("requires", program)
			}
			pairs := similarVersions(c.format, c.count)
			var input strings.Builder
			for _, pair := range pairs {
				fmt.Fprintln(&input, pair[0], pair[1])
			}
			c.command.Stdin = strings.NewReader(input.String())
			out, err := c.command.CombinedOutput()
			answers := strings.Fields(string(out))
			if err != nil || len(answers) != len(pairs) {
				t.Fatalf("%v: %.500s", err, out)
			}
			for i, pair := range pairs {
				if got := strconv.Itoa(c.format.Compare(pair[0], pair[1])); got != answers[i] {
					t.Fatalf("%s: got %s, and %s says %s", pair, got, program, answers[i])
				}
			}
		})
	}
}
