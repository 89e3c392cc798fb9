import type { Objects, Problem } from '../../api/client'
import { followChanges } from '../../live/changes.svelte'
import { polled } from '../../live/polled.svelte'

const ageing = 30_000 // ms: a verdict can change without any change to these objects

/** followStatus keeps the server's verdicts for a tenant current. It has none while the server does not answer. */
export function followStatus(
  tenant: () => string,
  pause?: number, // least time in ms between the requests that changes cause
): { readonly status?: Objects['BackupStatus']; readonly problem?: Problem } {
  const changes = followChanges(['backup', 'backup_policy', 'vm', 'backup_store_state'], pause)
  const answer = polled<Objects['BackupStatus']>(() => `/v1/backup_status?tenant=${tenant()}`, changes, true, ageing)
  return {
    get status() {
      return answer.now
    },
    get problem() {
      return answer.problem
    },
  }
}
