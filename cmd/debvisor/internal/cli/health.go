package cli

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/cmd/debvisor/internal/phrase"
)

func healthCommand(a *app) *cobra.Command {
	var query client.ConditionQuery
	cmd := &cobra.Command{Use: "health [KIND/NAME]", Short: "Show whether anything is at risk",
		Long: `Lists what is failing, what is unknown and what was never set up, worst first,
each with its reason and the next command. It covers every tenant that you may
read, unless you pass --tenant, and it works without a quorum.

It exits with status 1 if something is failing.`,
		Example: "  debvisor health\n  debvisor health vm/web\n  debvisor health --all -o json",
		Args:    between(0, 1, "KIND/NAME"), ValidArgsFunction: a.completeReferences()}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) error {
		if cmd.Flags().Changed("tenant") {
			query.Tenant = a.tenantName()
		}
		if len(args) > 0 && strings.HasPrefix(args[0], authz.KindCluster+"/") {
			query = client.ConditionQuery{Kind: authz.KindCluster, All: true}
		} else if len(args) > 0 {
			r, err := a.reference(cmd, args[0])
			if err != nil {
				return err
			}
			query = client.ConditionQuery{Kind: r.kind.Name, Tenant: r.tenant, Name: r.name, All: true}
		}
		return a.showHealth(ctx, c, query)
	})
	cmd.Flags().BoolVarP(&query.All, "all", "a", false, "list every condition, including those that are ok")
	return cmd
}

func (a *app) showHealth(ctx context.Context, c *client.Client, query client.ConditionQuery) error {
	conditions, err := c.Conditions(ctx, query)
	if err != nil {
		return err
	}
	counts := map[string]int{}
	for _, one := range conditions {
		counts[conditionState(one)]++
	}
	if a.structured() {
		err = a.emit(conditions)
	} else {
		a.printHealth(conditions, query.All)
		a.printf("%d failing, %d unknown, %d not set up\n", counts[api.ConditionFailing], counts[api.ConditionUnknown], counts[notSetUp])
	}
	if err == nil && counts[api.ConditionFailing] > 0 {
		return &exitError{status: statusError}
	}
	return err
}

const notSetUp = "not set up"

func conditionState(c api.Condition) string {
	if c.NotSetUp {
		return notSetUp
	}
	return c.State
}

func (a *app) printCondition(c api.Condition) {
	head := strings.ToUpper(conditionState(c)) + "  " + c.Kind + "/" + c.Key() + "  " + c.Code
	if age := a.now().Sub(c.ObservedAt); !c.ObservedAt.IsZero() && age >= time.Minute {
		head += "  (evidence: " + phrase.Duration(age) + " old)"
	}
	a.say(2, head)
	a.say(2, "  "+c.Reason)
	a.printAdvice("  ", c)
}

// printProblems prints the conditions that are not ok, and how to repair the failing ones.
func (a *app) printProblems(conditions []api.Condition) {
	unknown := map[string]bool{} // by reason
	for _, c := range conditions {
		if c.State == api.ConditionUnknown {
			if unknown[c.Reason] {
				continue
			}
			unknown[c.Reason] = true
		}
		if c.State != api.ConditionOK {
			a.say(2, conditionState(c)+": "+c.Reason)
		}
		if c.State == api.ConditionFailing {
			if c.Advice.Command == "" {
				c.Next = "" // one that only looks may be the command that is running
			}
			a.printAdvice("  ", c)
		}
	}
}
