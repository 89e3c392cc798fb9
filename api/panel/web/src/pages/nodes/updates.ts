import type { Objects } from '$/api/client'
import { ago } from '$/format'
import { polled } from '$/live/polled.svelte'
import type { Tone } from '$/parts/tone'
import ha from '$/texts/en/setupha'
import t from '$/texts/en/updates'
import upgrade from '$/texts/en/upgrade'
import { setsUpHA } from '../tasks/title'

type Host = Objects['HostUpdates']
interface Shown {
  text: string
  tone?: Tone
}

const haWords = { ...ha, phases: { ...t.phases, download: ha.working, upgrade: ha.working } as typeof t.phases }

function wordsOf(scope = ''): Pick<typeof t, 'failed' | 'finished' | 'phases'> {
  const words = upgrade.scopes[scope]
  if (!words) return t
  const phases = scope === 'debvisor' ? t.phases : { ...t.phases, download: upgrade.checking }
  return { failed: words.failed, finished: (when) => `${words.done} ${when}`, phases }
}

export const readUpdates = (revision?: () => unknown) => polled<Objects['UpdateStatus']>(() => '/v1/updates', revision)

export function pendingOf(host?: Host): Shown {
  const status = host?.status
  if (!status || status.error) return { text: t.unknown, tone: 'idle' }
  if (!status.pending) return { text: t.upToDate, tone: 'good' }
  return { text: t.pending(status.pending, status.security), tone: status.security ? 'warn' : 'idle' }
}

export function rebootOf({ status }: Host): Shown {
  if (status?.reboot_reason) return { text: t.rebootNeeded, tone: 'warn' }
  return { text: status?.boot_id ? t.no : t.unknown }
}

/** progressOf needs the tasks for a host that the last update did not include. */
export function progressOf({ progress }: Host, last?: Objects['RollingUpdate'], tasks: readonly Objects['Task'][] = []): Shown {
  if (!progress) return { text: '' }
  const update = last?.task === progress.task ? last : tasks.find(({ name }) => name === progress.task)
  const words = setsUpHA(update?.args) ? haWords : wordsOf(progress.scope)
  if (progress.error) return { text: words.failed, tone: 'bad' }
  if (progress.phase === 'done') return { text: words.finished(ago(progress.phase_at)), tone: progress.note ? 'warn' : 'good' }
  if (last && (last.task !== progress.task || last.state !== 'running')) return { text: t.notStarted, tone: 'idle' }
  return { text: words.phases[progress.phase] ?? progress.phase, tone: progress.phase === 'pending' ? 'idle' : 'busy' }
}

export function warningsOf({ node, status, progress }: Host): string[] {
  return [progress?.error, status?.error, progress?.note].filter(Boolean).map((text) => `${node}: ${text}`)
}
