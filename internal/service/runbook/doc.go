// Package runbook turns the steps of a runbook, a model or a client into a proposal, and carries it out after its approval.
//
// Planning (plan.go) resolves each step to absolute values. A step is a call to an existing route (verbs.go), so it needs no
// permission checks, quotas or audit records of its own. On the leader, an Engine answers alerts (answer.go), sends the steps
// (advance.go) and checks the result (verify.go). It keeps no progress in memory: Apply records a step in the entry that carries it
// out (fsm/proposalstep.go).
//
// Package diagnosis gathers the evidence, builtin has the built-in runbooks, and assistant asks the language model.
package runbook
