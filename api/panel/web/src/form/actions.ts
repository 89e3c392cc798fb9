import { act } from '../act/act.svelte'
import { pathOf } from '../live/store.svelte'
import { wordsOf } from '../parts/fields'
import type { IconName } from '../parts/icons'
import { route } from '../route.svelte'
import { refusal } from '../session/can.svelte'
import t from '../texts/en/objects'
import { type Kind, editHref } from './href'
import type { Stored } from './schema'

/** Kinds that hold data or keys. Deleting one needs its name typed. */
const precious: Kind[] = ['backup_store', 'image', 'pool', 'tenant', 'vm', 'volume']

/** deleteObjects shows the plan, and deletes the objects unless someone has changed them since. */
export function deleteObjects(kind: Kind, objects: readonly Stored[], then?: () => void): void {
  const names = objects.map(({ name }) => name).join(', ')
  act({
    title: t.deleteTitle(`${wordsOf(kind)} ${names}`),
    verb: t.delete,
    done: t.deleted,
    danger: true,
    confirm: precious.includes(kind) ? names : undefined,
    steps: objects.map(({ name, tenant, modified }) => ({
      name,
      change: { method: 'DELETE', path: `${pathOf(kind)}/${name}`, query: tenant ? { tenant } : undefined, ifMatch: `"${modified}"` },
      undo: { kind, name, tenant },
    })),
    then,
  })
}

/** rowActions are Edit and Delete for a row of a table. */
export function rowActions(kind: Kind, object: Stored): { icon: IconName; label: string; reason?: string; run: () => void }[] {
  const { name, tenant } = object
  const reason = (verb: string) => refusal(verb, kind, tenant, name)
  return [
    { icon: 'edit', label: t.editTitle(name), reason: reason('update'), run: () => route.go(editHref(kind, name, tenant)) },
    { icon: 'delete', label: t.deleteTitle(name), reason: reason('delete'), run: () => deleteObjects(kind, [object]) },
  ]
}
