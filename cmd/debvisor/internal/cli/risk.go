package cli

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/internal/lib/plannote"
)

const failOnRiskFlag = "fail-on-risk"

// riskGuard follows all plans of one command, so that --fail-on-risk holds however that command plans.
type riskGuard struct {
	strict     bool // --fail-on-risk
	dryRun     bool // the command only shows its plan
	found      atomic.Bool
	conditions sync.Map // the first plan of each

	notesMu sync.Mutex
	notes   map[string][]api.Note // that were printed, by their text
}

func addRiskFlag(cmd *cobra.Command) {
	cmd.Flags().Bool(failOnRiskFlag, false, "fail if the change ends or weakens a protection, or makes a condition fail")
}

func (g *riskGuard) readFlags(cmd *cobra.Command) {
	g.strict, _ = cmd.Flags().GetBool(failOnRiskFlag) // false for a command without the flag
	g.dryRun, _ = cmd.Flags().GetBool("plan")
	g.dryRun = g.dryRun || cmd.Name() == "plan"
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
	a.notePermanent(plan)
	if !a.risks.strict || len(plan.Risks) == 0 && !slices.ContainsFunc(plan.NoteDetails, plannote.IsLoss) {
		return nil
	}
	if first := !a.risks.found.Swap(true); first && a.rehearsal != nil {
		a.rehearsal.risky = plan
	}
	if a.risks.dryRun {
		return nil
	}
	a.reportWarnings(plan)
	return a.risks.refusal()
}

// skipRepeatedConditions counts the conditions of an earlier plan as shown. Their reasons can include an age, which changes.
func (g *riskGuard) skipRepeatedConditions(plan *api.Plan) {
	for _, r := range plan.Risks {
		if r.Protection != "" {
			continue
		}
		earlier, _ := g.conditions.LoadOrStore(api.Risk{Kind: r.Kind, Key: r.Key, Condition: r.Condition}, plan)
		if earlier != plan {
			g.markShown(api.Note{Text: r.Text}.On(r.Kind, r.Key))
		}
	}
}

// preview shows the warnings of a change just before it is sent. If its plan is refused, the change itself reports why. If
// there is no answer, it is sent only with --yes, because it may be permanent.
func (ch *change) preview(a *app) client.Option {
	return client.WithPreview(func(plan *api.Plan, err error) error {
		if err == nil {
			if !ch.previewed {
				a.reportWarnings(plan)
			}
			return a.consentToPlans()
		}
		code := api.CodeOf(err)
		alreadyApplied := ch.requestID != "" && (code == api.CodeConflict || code == api.CodeNotFound) && a.risks.refusal() == nil
		mayStillWork := slices.Contains([]api.Code{api.CodeUnavailable, api.CodeNoLeader, api.CodeInternal, api.CodeLimit}, code)
		if a.risks.strict && !alreadyApplied || mayStillWork && !a.consents.yes {
			return err
		}
		return nil
	})
}
