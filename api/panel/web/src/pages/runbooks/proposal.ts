import { type Act, act } from '../../act/act.svelte'
import type { Objects } from '../../api/client'
import type { Tone } from '../../parts/tone'
import t from '../../texts/en/runbooks'

export type Proposal = Objects['Proposal']

const tones: Record<string, Tone> = {
  pending: 'warn',
  running: 'busy',
  verifying: 'busy',
  undoing: 'busy',
  verified: 'good',
  done: 'good',
  failed: 'bad',
  lost: 'warn',
}

/** stateOf describes the state of a proposal or a step. */
export const stateOf = (state: string): { tone: Tone; text: string } => ({ tone: tones[state] ?? 'idle', text: t.states[state] ?? state })
export const isActive = ({ state }: Proposal): boolean => ['pending', 'running', 'verifying', 'undoing'].includes(state)
export const sourceOf = ({ source, runbook, model }: Proposal): string => `${t.sources[source] ?? source} ${runbook ?? model ?? ''}`.trim()
export const stepsOf = ({ steps }: Proposal): string => steps?.map((step) => step.summary).join('; ') ?? t.unplanned
export const objectOf = ({ kind, object }: Proposal): string => `${kind} ${object}`

/** An approval names the revision that the user saw, so the server refuses it if the proposal has changed since. */
function decision(verb: 'approve' | 'reject', name: string, revision?: number): Pick<Act, 'choices' | 'steps' | 'command'> {
  const flags = revision ? ['--revision', String(revision)] : []
  return {
    choices: [{ name: 'comment', label: t.comment, value: '' }],
    steps: [{ name, change: ({ comment }) => ({ method: 'POST', path: `/v1/proposals/${name}/${verb}`, body: { revision, comment } }) }],
    command: (_, { comment }) => ['proposal', verb, name, ...flags, ...(comment ? ['--comment', String(comment)] : [])],
  }
}

export function approve(proposal: Proposal): void {
  const { name, modified = 0 } = proposal
  act({
    ...t.approve,
    ...decision('approve', name, modified),
    title: t.approve.title(name, modified),
    about: t.approve.about(objectOf(proposal), stepsOf(proposal)),
  })
}

export function reject({ name }: Proposal): void {
  act({ ...t.reject, ...decision('reject', name), title: t.reject.title(name) })
}

export function undo({ name }: Proposal): void {
  act({
    ...t.undo,
    title: t.undo.title(name),
    steps: [{ name, change: { method: 'POST', path: `/v1/proposals/${name}/undo` } }],
    command: () => ['proposal', 'undo', name],
  })
}
