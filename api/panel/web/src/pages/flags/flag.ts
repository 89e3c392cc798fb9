import { act } from '../../act/act.svelte'
import { tenantFlag } from '../../act/flags'
import type { Objects } from '../../api/client'
import { route } from '../../route.svelte'
import t from '../../texts/en/flags'

export type Flag = Objects['Flag']

/** defaultOf is the variant that is served when no rule matches. */
export const defaultOf = (flag: Flag): string => flag.default ?? (flag.rules?.length ? 'off' : 'on')

export function toggle(flag: Flag): void {
  const { name, tenant = 'default' } = flag
  const verb = flag.enabled ? 'disable' : 'enable'
  const body = { ...flag, enabled: !flag.enabled }
  act({
    title: `${t[verb]} ${name}`,
    verb: t[verb],
    done: `${name}: ${flag.enabled ? t.disabled : t.enabled}`,
    steps: [
      {
        name,
        change: { method: 'PUT', path: `/v1/flags/${name}`, query: { tenant }, body, ifMatch: `"${flag.modified}"` },
        undo: { kind: 'flag', name, tenant },
      },
    ],
    command: () => ['flag', 'set', name, `--${verb}`, ...tenantFlag(tenant)],
  })
}

export function remove({ name, tenant = 'default', modified }: Flag): void {
  act({
    title: `${t.delete} ${name}`,
    verb: t.delete,
    done: t.deleted(name),
    danger: true,
    steps: [
      {
        name,
        change: { method: 'DELETE', path: `/v1/flags/${name}`, query: { tenant }, ifMatch: `"${modified}"` },
        undo: { kind: 'flag', name, tenant },
      },
    ],
    command: () => ['flag', 'delete', name, ...tenantFlag(tenant)],
    then: () => route.go('/flags'),
  })
}
