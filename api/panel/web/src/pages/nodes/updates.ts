import type { Objects } from '$/api/client'
import { ago } from '$/format'
import { polled } from '$/live/polled.svelte'
import type { Tone } from '$/parts/tone'
import t from '$/texts/en/updates'

type Host = Objects['HostUpdates']
interface Shown {
  text: string
  tone?: Tone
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

export function progressOf({ progress }: Host, last?: Objects['RollingUpdate']): Shown {
  if (!progress) return { text: '' }
  if (progress.error) return { text: t.failed, tone: 'bad' }
  if (progress.phase === 'done') return { text: t.finished(ago(progress.phase_at)), tone: 'good' }
  if (last && (last.task !== progress.task || last.state !== 'running')) return { text: t.notStarted, tone: 'idle' }
  return { text: t.phases[progress.phase] ?? progress.phase, tone: progress.phase === 'pending' ? 'idle' : 'busy' }
}

export function warningsOf({ node, status, progress }: Host): string[] {
  return [progress?.error, status?.error, progress?.note].filter(Boolean).map((text) => `${node}: ${text}`)
}
