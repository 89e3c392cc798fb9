package lifecycle_test

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

const (
	adviceDepth = 3               // of refusals that each name another command
	adviceAgain = 2 * time.Second // before the same advice is followed again
)

var (
	// onlyLooks matches a command that changes nothing.
	onlyLooks = regexp.MustCompile(`^(why|doctor|diagnose|health)\b|^\S+ (list|show|status|stats|copies|verify|wait)\b|--(plan|help)\b`)
	// precautions are the codes whose advice prepares for the next disaster, and brings no VM back.
	precautions = []string{api.EventHANotReady, api.EventCopiesOnOneHost, api.EventRPOMissed, api.EventRecoveryNotReady,
		api.EventFailoverFailed}
	// namedCommand matches a command in a refusal, with the region that it is for.
	namedCommand = regexp.MustCompile(`(?:in region (\S+): )?debvisor ([a-z][^;,\n]*)`)
)

// followAdvice plays a tired administrator: until the checks pass, it runs the first thing that health advises.
func (w *world) followAdvice(r *region, checks func()) {
	followed := map[string]time.Time{}
	limit := *settleTime * 2 // commands that wait for a dead node use up some of it
	for began := time.Now(); ; harness.Pause(200 * time.Millisecond) {
		broken := catch(checks)
		if broken == nil {
			return
		}
		if time.Since(began) > limit {
			fail("the advice does not recover a VM", "%s: %s\n%s\n%s", broken.rule, broken.detail, r.Run("health"), w.plans)
		}
		lineOf := func(c api.Condition) string { return strings.TrimPrefix(w.adviceOf(c), "debvisor ") }
		conditions := r.conditions()
		// On a slow machine, advice that keeps failing would otherwise always be due again, and hide the rest.
		slices.SortStableFunc(conditions, func(a, b api.Condition) int { return followed[lineOf(a)].Compare(followed[lineOf(b)]) })
		for _, c := range conditions {
			line := lineOf(c)
			if line != "" && !slices.Contains(precautions, c.Code) && time.Since(followed[line]) > adviceAgain {
				w.note("# health: %s", c.Reason)
				w.obey(r, line, adviceDepth)
				followed[line] = time.Now()
				break
			}
		}
	}
}

// adviceOf includes the next step for a guest that still runs on an unavailable pool. Only its administrator knows that the pool is dead.
// A restore that waits has the same next step, but its advice is to let it continue unless its store cannot return.
func (w *world) adviceOf(c api.Condition) string {
	_, vaultErr := os.Stat(w.path("vault"))
	switch {
	case c.State == api.ConditionFailing:
		return c.Advice.Command
	case c.Code == api.EventVolumeLost && strings.HasPrefix(c.Next, "debvisor vm recover") && strings.Contains(c.Reason, "is in use"):
		return c.Next
	case c.Code == api.EventVolumeLost && vaultErr != nil && strings.Contains(c.Reason, "waits for its restore"):
		return strings.TrimSuffix(c.Next, " --plan")
	}
	return ""
}

// conditions is empty while the cluster does not answer.
func (r *region) conditions() (conditions []api.Condition) {
	if out := r.Run("health", "-o", "json").Stdout; strings.HasPrefix(out, "[") {
		conditions = decode[[]api.Condition](out)
	}
	return conditions
}

// obey runs a command, and answers its question with yes. After a refusal, it runs the first command that the refusal names.
func (w *world) obey(r *region, line string, depth int) {
	words := strings.Fields(line)
	if words[1] == "confirm-off" && alive(r.Node(words[2])) {
		return // the advice is to look at the host first
	}
	if at := slices.Index(words, "FILE"); at >= 0 {
		words[at] = w.keyOf(words[2])
	}
	help := r.Run(words[0], words[1], "--help").Stdout
	if strings.Contains(help, "--yes") {
		words = append(words, "--yes")
	}
	if strings.Contains(help, "--timeout") {
		words = append(words, fmt.Sprint("--timeout=", *settleTime/2))
	}
	result := w.try(r, "%s", strings.Join(words, " "))
	w.plans += result.Stdout + result.Stderr
	if result.Status == 0 {
		w.followCommand(words)
		return
	}
	_, refusal, _ := strings.Cut(result.Stderr, "error")
	if next := namedCommand.FindStringSubmatch(refusal); next != nil && depth > 0 && !onlyLooks.MatchString(next[2]) {
		if next[1] != "" {
			r = w.other(r)
		}
		w.obey(r, next[2], depth-1)
	}
}

// followCommand updates the model after advice that does more than to bring lost disks back.
func (w *world) followCommand(words []string) {
	named := pick(w, w.guests, func(g *guest) bool { return slices.Contains(words, g.name) })
	switch {
	case words[0] == "failover" && words[1] == "execute":
		w.followForcedFailover()
	case named != nil && words[1] == "stop":
		named.running = false
	case named != nil && named.victim != nil && slices.Contains(words, "--all-disks"):
		named.victim.replaced = named.disks.names()
	}
}

func (w *world) keyOf(store string) string {
	if store == "vault" {
		return w.keyFile
	}
	return w.path(store + ".key")
}
