//go:build e2e

package cluster_test

import (
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

const talkativeValidator = `host_config "site" {
  file "/etc/site.conf" {
    content  = "confidential"
    validate = ["sh", "-c", "cat $0; exit 1", "%s"]
  }
}
`

// says checks the output of a command, whatever its line breaks. A part that starts with "!" must be absent.
func (c *faultCluster) says(command string, parts ...string) {
	c.t.Helper()
	out := strings.Join(strings.Fields(c.Run(strings.Fields(command)...).Stdout), " ")
	for _, part := range parts {
		if text, absent := strings.CutPrefix(part, "!"); strings.Contains(out, text) == absent {
			c.t.Errorf("%s: want %q, got: %s", command, part, out)
		}
	}
}

func (c *faultCluster) awaitText(command, text string) {
	c.t.Helper()
	harness.Until(c.t, 90*time.Second, command+" shows "+text, func() (bool, string) {
		out := c.Run(strings.Fields(command)...).Stdout
		return strings.Contains(out, text), out
	})
}

func TestADiagnosisNamesTheWorstProblemAndNoCommandOutput(t *testing.T) {
	t.Parallel()
	c := &faultCluster{Cluster: harness.Start(t, harness.Options{Args: []string{"--host-commands"}}), t: t, dir: t.TempDir()}
	c.do("system config --evaluate-every 1s --assistant-url https://model.invalid/v1 --assistant-model small",
		"vm create web --memory 128MiB --image tiny --node node3", "apply --yes -f "+c.write("site.hcl", talkativeValidator))
	c.awaitText("alert list -o json", api.EventHostConfigFailed)
	c.says("host-config status site -o json", "confidential")
	for _, command := range []string{"alert list -o json", "diagnose cluster", "diagnose host_state/site.node1 --show-prompt",
		"diagnose host_rollout/site --show-prompt"} {
		c.says(command, "site", "!confidential", "!no check of")
	}
	c.says("diagnose vm/web", "no check of vm default/web is failing", "!related object")
	c.says("diagnose vm/web --show-prompt", "disk.root.size")

	c.do("alert rule create small --metric vm_memory_bytes --above 1", "vm set web --memory 256MiB")
	c.awaitText("alert list -o json", `"small"`)
	c.Node("node3").Kill()
	c.Leader(c.Others(c.Node("node3"))...)
	c.awaitText("health vm/web -o json", "should be running")
	c.says("diagnose vm/web -o json", `"summary": "vm default/web should be running`)
	c.says("diagnose node/node3", "1. node node3 is unreachable", "!revert")
}
