import { act } from '../../act/act.svelte'
import type { Objects } from '../../api/client'
import type { Tone } from '../../parts/tone'
import { route } from '../../route.svelte'
import t from '../../texts/en/boards'

type Board = Objects['Board']

/** answerOf is what the board of a node has said last. */
export function answerOf(said: Objects['BoardAnswer'] | undefined): { tone: Tone; text: string; title?: string } {
  if (!said?.at) return { tone: 'idle', text: t.state.never }
  if (said.reason) return { tone: 'bad', text: t.state.away, title: said.reason }
  return { tone: said.warning ? 'warn' : 'good', text: said.power === 'off' ? t.state.off : t.state.on, title: said.warning }
}

/** credentialOf is the key of the secret with the password. */
export function credentialOf({ secret, secret_tenant }: Pick<Board, 'secret' | 'secret_tenant'>): string {
  return `${secret_tenant || 'default'}/${secret}`
}

export type Switch = keyof typeof t.power

/** rights are what one needs for a node to have its board do that. */
export const rights: Record<Switch, string> = { status: 'update', on: 'start', off: 'stop', reset: 'restart' }

/** power has the management board of a node look at its machine, or switch it. */
export function power(node: string, action: Switch): void {
  const { verb, title, about, done } = t.power[action]
  const hard = action === 'off' || action === 'reset'
  act({
    title: title(node),
    about: [about, t.asks].filter(Boolean).join(' '),
    verb,
    done,
    danger: hard,
    confirm: hard ? node : undefined,
    steps: [{ name: node, change: { method: 'POST', path: `/v1/nodes/${node}/power/${action}` } }],
    command: () => ['node', 'power', node, action],
  })
}

export function remove({ name, modified }: Board): void {
  act({
    title: t.deleteTitle(name),
    about: t.deleteAbout,
    verb: t.delete,
    done: t.deleted,
    danger: true,
    steps: [{ name, change: { method: 'DELETE', path: `/v1/boards/${name}`, ifMatch: `"${modified}"` }, undo: { kind: 'board', name } }],
    command: () => ['board', 'delete', name],
    then: () => route.go('/boards'),
  })
}
