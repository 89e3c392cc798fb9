import { createContext } from 'svelte'
import type { Problem } from '../api/client'
import { health } from '../frame/health.svelte'
import { followConditions } from '../live/conditions.svelte'
import { follow, live } from '../live/store.svelte'
import { settings } from '../settings.svelte'
import { type Finding, fromAlerts, fromConditions } from './finding'

/** Attention follows everything that is not well, once for the header and all pages. */
class Attention {
  private changes = $state(0)
  private alerts = follow('alert')
  private conditions = followConditions({}, () => [health.status, this.changes])

  readonly loaded = $derived(!!this.conditions.all && this.alerts.loaded)
  readonly problem: Problem | undefined = $derived(this.conditions.problem)
  /** The conditions of safeguards that are not set up. */
  readonly missing = $derived((this.conditions.all ?? []).filter((condition) => condition.not_set_up))
  readonly setUp = $derived(this.missing.every(({ code }) => this.skipped.includes(code)))
  readonly findings: Finding[] = $derived([...fromConditions(this.conditions.all ?? []), ...fromAlerts(this.alerts.items)])

  /** The codes that this person has taken off the checklist. They are stored like the hidden columns of a table. */
  get skipped(): string[] {
    return settings.columns.checklist ?? []
  }

  set skipped(codes: string[]) {
    settings.columns.checklist = codes
  }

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
