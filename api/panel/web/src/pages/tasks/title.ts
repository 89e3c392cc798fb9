import type { Objects } from '../../api/client'
import t from '../../texts/en/tasks'
import upgrade from '../../texts/en/upgrade'

/** setsUpHA reports whether the arguments of a rolling update make it the setup of HA, which installs nothing. */
export const setsUpHA = (args: unknown): boolean => (args as Objects['UpdateArgs'] | undefined)?.scope === 'ha'

export function titleOf({ verb, args }: Objects['Task']): string {
  const scope = (verb === 'node.update' && (args as Objects['UpdateArgs'] | undefined)?.scope) || ''
  return scope === 'ha' ? t.setUpHA : (upgrade.scopes[scope]?.task ?? t.verbs[verb] ?? verb)
}
