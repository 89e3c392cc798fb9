import { untrack } from 'svelte'
import type { Choice, Chosen } from './act.svelte'

/** followDefaults updates each choice that follows others, unless the user has changed it. Call it during component setup. */
export function followDefaults(choices: () => Choice[], chosen: () => Chosen): void {
  const last = new WeakMap<Choice, string>()
  $effect.pre(() => {
    const values = chosen()
    for (const choice of choices()) {
      if (!choice.follows) continue
      const next = choice.follows(values)
      if (untrack(() => values[choice.name]) === last.get(choice)) values[choice.name] = next
      last.set(choice, next)
    }
  })
}
