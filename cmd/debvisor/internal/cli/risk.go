package cli

import (
	"strings"
	"sync"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

const failOnRiskFlag = "fail-on-risk"

// riskGuard follows all plans of one command, so that --fail-on-risk holds however that command plans.
type riskGuard struct {
	strict bool // --fail-on-risk
	dryRun bool // the command only shows its plan
	found  atomic.Bool
	shown  sync.Map // warnings that were printed, and the first plan of each condition
}

func addRiskFlag(cmd *cobra.Command) {
	cmd.Flags().Bool(failOnRiskFlag, false, "fail if the change ends a protection or makes a condition fail")
}

func (g *riskGuard) readFlags(cmd *cobra.Command) {
	g.strict, _ = cmd.Flags().GetBool(failOnRiskFlag) // false for a command without the flag
	g.dryRun, _ = cmd.Flags().GetBool("plan")
	g.dryRun = g.dryRun || cmd.Name() == "plan"
}

// printed notes a line of output, so that a warning appears only once.
func (g *riskGuard) printed(line string) {
	if line = strings.TrimSpace(line); strings.HasPrefix(line, api.PlanWarning) {
		g.shown.Store(line, true)
	}
}

// refusal is nil unless --fail-on-risk has found a risk.
func (g *riskGuard) refusal() error {
	if !g.found.Load() {
		return nil
	}
	return api.Errorf(api.CodeConflict, "the change has risks, and was not applied").
		Do("resolve the warnings, or accept them by omitting --%s", failOnRiskFlag)
}

// checkRisks stops a strict command at its first plan with a risk. A dry run shows the whole plan, and fails at its end.
func (a *app) checkRisks(plan *api.Plan) error {
	if !a.risks.strict || len(plan.Risks) == 0 {
		return nil
	}
	a.risks.found.Store(true)
	if a.risks.dryRun {
		return nil
	}
	a.showRisks(plan)
	return a.risks.refusal()
}

func (a *app) showRisks(plan *api.Plan) {
	for _, r := range plan.Risks {
		warning := clean(api.PlanWarning + r.Text)
		_, shown := a.risks.shown.Load(warning)
		if r.Protection == "" { // the reason of a condition can include an age, which changes from one plan to the next
			r.Text = ""
			earlier, _ := a.risks.shown.LoadOrStore(r, plan)
			shown = shown || earlier != plan
		}
		if !shown {
			a.notef("%s", warning)
		}
	}
}

// preview shows the risks of a change just before it is sent. If there is no plan, the change itself reports why.
func (ch *change) preview(a *app) client.Option {
	return client.WithPreview(func(plan *api.Plan, err error) error {
		if err == nil {
			a.showRisks(plan)
			return nil
		}
		code := api.CodeOf(err)
		alreadyApplied := ch.requestID != "" && (code == api.CodeConflict || code == api.CodeNotFound) && a.risks.refusal() == nil
		if a.risks.strict && !alreadyApplied {
			return err
		}
		return nil
	})
}
