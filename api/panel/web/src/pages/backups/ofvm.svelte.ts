import type { Objects, Problem } from '../../api/client'
import { followChanges } from '../../live/changes.svelte'
import { polled } from '../../live/polled.svelte'
import { type List, live } from '../../live/store.svelte'
import { backupsOf } from './backup'

interface VMBackups {
  readonly items: Objects['Backup'][] // newest first
  readonly newest: string | undefined // the one that a restore uses by default
  readonly loaded: boolean
  readonly problem: Problem | undefined
}

/** followBackups lists the backups of one VM, also those of the IDs that it had before a restore. */
export function followBackups(vm: () => Objects['VM']): VMBackups {
  let list = $state.raw<List<'backup'>>()
  const path = $derived(list && !list.problem ? `/v1/backup_newest?tenant=${vm().tenant}&vm=${vm().name}` : undefined)
  const changes = followChanges(['backup'])
  const known = polled<Objects['NewestBackups']>(() => path, changes)
  const newest = $derived(known.now?.vms?.[0])
  const ids = $derived([...new Set([vm().id ?? '', ...(newest?.vm_ids ?? [])])].sort())
  const query = $derived(`tenant=${vm().tenant}&vm_id=${ids.join('&vm_id=')}`)
  const items = $derived(backupsOf(vm(), ids, list?.items ?? []))

  $effect(() => live.hold('backup', query))
  $effect(() => {
    const next = live.list('backup', query)
    if (next.loaded) list = next // until then, a flow keeps its step
  })
  return {
    get items() {
      return items
    },
    get newest() {
      return newest?.backup
    },
    get loaded() {
      return !!list
    },
    get problem() {
      return list?.problem ?? known.problem
    },
  }
}
