import { createContext } from 'svelte'
import type { Problem } from '../api/client'
import { health } from '../frame/health.svelte'
import { followConditions } from '../live/conditions.svelte'
import { follow, live } from '../live/store.svelte'
import { withoutEffects } from '../parts/condition'
import { type Finding, fromAlerts, fromCondition } from './finding'

/** Attention follows everything that is not well, once for the header and all pages. */
class Attention {
  private changes = $state(0)
  private alerts = follow('alert')
  private conditions = followConditions({}, () => [health.status, this.changes])

  readonly loaded = $derived(!!this.conditions.all && this.alerts.loaded)
  readonly problem: Problem | undefined = $derived(this.conditions.problem)
  /** The conditions of safeguards that are not set up. */
  readonly missing = $derived((this.conditions.all ?? []).filter((condition) => condition.not_set_up))
  readonly findings: Finding[] = $derived.by(() => {
    const conditions = withoutEffects(this.conditions.all ?? []).filter((condition) => !condition.not_set_up)
    return [...conditions.map(fromCondition), ...fromAlerts(this.alerts.items)]
  })

  constructor() {
    $effect(() => live.onRecord(() => void this.changes++))
  }
}

const [useAttention, setAttention] = createContext<Attention>()

export { useAttention }

/** provideAttention is called by the frame. Components inside it call useAttention. */
export function provideAttention(): void {
  setAttention(new Attention())
}
