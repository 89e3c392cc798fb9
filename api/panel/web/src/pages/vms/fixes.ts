import type { Fix } from '../../act/Sentence.svelte'
import type { Draft } from '../../parts/form'
import t from '../../texts/en/plans'

/** fixInForm returns the edit of a VM's draft that does what a command in a warning would do. */
export function fixInForm(name: string, draft: Draft, [noun, verb, vm, flag, value = '']: string[]): Fix | undefined {
  if (noun !== 'vm' || verb !== 'set' || vm !== name) return undefined
  if (flag === '--ha') return { label: t.fixes.ha, run: () => (draft.ha = value) }
  if (flag !== '--standby-rpo') return undefined
  return { label: t.fixes.standby, run: () => Object.assign(draft, { standby: 'on', 'standby.rpo_ns': value }) }
}
