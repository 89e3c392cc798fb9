import { type Objects, type Problem, api, data, problemOf } from '../../api/client'
import { follow } from '../../live/store.svelte'

const settle = 250 // ms, so that a burst of changes causes one request
const ageing = 30_000 // ms: a verdict can change without any change to these objects

/** followStatus keeps the server's verdicts for a tenant current. It has none while the server does not answer. */
export function followStatus(
  tenant: () => string,
  pause = 0, // ms after an answer, during which changes cause no request
): { readonly status?: Objects['BackupStatus']; readonly problem?: Problem } {
  const sources = [follow('backup'), follow('backup_policy'), follow('vm'), follow('backup_store_state')]
  let status = $state.raw<Objects['BackupStatus']>()
  let problem = $state.raw<Problem>()
  let answeredAt = 0

  $effect(() => {
    void sources.map((source) => source.items)
    const query = { tenant: tenant() }
    let gone = false
    const load = async (): Promise<void> => {
      try {
        const read = await data(api.GET('/v1/backup_status', { params: { query } }))
        if (!gone) [status, problem] = [read, undefined]
      } catch (cause) {
        if (!gone) [status, problem] = [undefined, problemOf(cause)]
      }
      if (!gone) answeredAt = Date.now()
      if (!gone) timer = setTimeout(load, ageing)
    }
    let timer = setTimeout(load, Math.max(settle, answeredAt + pause - Date.now()))
    return () => {
      gone = true
      clearTimeout(timer)
    }
  })

  return {
    get status() {
      return status
    },
    get problem() {
      return problem
    },
  }
}
