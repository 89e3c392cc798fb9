import { act } from '../../act/act.svelte'
import type { Objects } from '../../api/client'
import t from '../../texts/en/roles'

type Role = Objects['Role']

export function deleteRoles(roles: Role[], then?: () => void): void {
  const names = roles.map(({ name }) => name)
  act({
    title: t.deleteTitle(names.join(', ')),
    verb: t.delete,
    done: t.deleted(names.join(', ')),
    danger: true,
    steps: roles.map(({ name, modified }) => ({ name, change: { method: 'DELETE', path: `/v1/roles/${name}`, ifMatch: `"${modified}"` }, undo: { kind: 'role', name } })),
    command: () => ['role', 'delete', ...names],
    then,
  })
}
