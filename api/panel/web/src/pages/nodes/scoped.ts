// The dialogs of rolling updates that have a scope.
import { type Act, type Chosen, act } from '../../act/act.svelte'
import type { Objects } from '../../api/client'
import { route } from '../../route.svelte'
import { refusal } from '../../session/can.svelte'
import updates from '../../texts/en/updates'
import t from '../../texts/en/upgrade'

const path = '/v1/updates'

export const updateRefusal = (node?: string) => refusal('execute', 'host_command') ?? refusal('drain', 'node', '', node)

/** draining is the part of a dialog for work that may drain nodes. The page shows the progress. */
function draining(name: string, args: Objects['UpdateArgs'], command: string[]): Pick<Act, 'others' | 'choices' | 'steps' | 'command'> {
  const fail = args.scope === 'reboot' ? t.preventReboot : t.preventUpgrade
  const options = Object.entries({ ...updates.unmovables, fail }).map(([value, label]) => ({ value, label }))
  return {
    others: true,
    choices: [{ name: 'unmovable', label: updates.unmovable, value: 'fail', options }],
    steps: [{ name, change: (chosen: Chosen) => ({ method: 'POST', path, body: { ...args, unmovable: chosen.unmovable } }) }],
    command: (_, chosen) => [...command, ...(chosen.unmovable === 'fail' ? [] : ['--unmovable', String(chosen.unmovable)])],
  }
}

export function reboot({ name }: { name: string }): void {
  act({
    title: t.rebootTitle(name),
    about: t.rebootAbout,
    verb: t.reboot,
    done: t.rebootStarted,
    danger: true,
    ...draining(name, { nodes: [name], scope: 'reboot', reboot: 'always' }, ['node', 'reboot', name]),
    then: () => route.go('/updates'),
  })
}

export function upgrade(): void {
  const args = { all: true, scope: 'debvisor', reboot: 'never' }
  act({ title: t.start, about: t.startAbout, verb: t.start, done: t.started, ...draining(t.start, args, ['upgrade', 'start']) })
}

export function refreshLists(): void {
  act({
    title: t.refresh,
    about: t.refreshAbout,
    verb: t.refresh,
    done: t.refreshStarted,
    others: true,
    steps: [{ name: t.refresh, change: { method: 'POST', path, body: { all: true, scope: 'lists', reboot: 'never' } } }],
    command: () => ['upgrade', 'refresh'],
  })
}
