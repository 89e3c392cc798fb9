import type { Objects } from '../../api/client'
import type { Tone } from '../../parts/tone'
import t from '../../texts/en/runbooks'

export type Runbook = Objects['RunbookStatus']

/** modeOf says how a runbook responds to an alert. */
export function modeOf(runbook: Runbook): { tone: Tone; text: string } {
  if (runbook.disabled) return { tone: 'idle', text: t.modes.disabled }
  if (!runbook.steps?.length) return { tone: 'idle', text: t.modes.advice }
  if (runbook.suspended) return { tone: 'warn', text: t.modes.suspended }
  return { tone: 'good', text: runbook.approval === 'none' ? t.modes.automatic : t.modes.required }
}

/** definitionOf omits the status, which the form and the HCL do not accept. */
export function definitionOf({ built_in, suspended, ...definition }: Runbook): Objects['Runbook'] {
  return definition
}

/** runObstacle says why a runbook cannot be run; undefined if it can. */
export function runObstacle(runbook: Runbook): string | undefined {
  if (runbook.disabled) return t.run.disabled
  return runbook.steps?.length ? undefined : t.run.noSteps
}
