import type { Objects } from '../../api/client'
import t from '../../texts/en/tasks'

/** setsUpHA reports whether the arguments of a rolling update make it the setup of HA, which installs nothing. */
export const setsUpHA = (args: unknown): boolean => (args as Objects['UpdateArgs'] | undefined)?.scope === 'ha'

export function titleOf({ verb, args }: Objects['Task']): string {
  return verb === 'node.update' && setsUpHA(args) ? t.setUpHA : (t.verbs[verb] ?? verb)
}
