<script lang="ts">
  import { money } from '$/format'
  import Diff from '$/parts/Diff.svelte'
  import FileDiffs from '$/parts/FileDiffs.svelte'
  import Icon from '$/parts/Icon.svelte'
  import Warnings from '$/parts/Warnings.svelte'
  import { diff } from '$/parts/diff'
  import { wordsOf } from '$/parts/fields'
  import t from '$/texts/en/parts'
  import texts from '$/texts/en/plans'
  import Moves from './Moves.svelte'
  import Sentence from './Sentence.svelte'
  import type { Plan } from './act.svelte'
  import { movesIn, removalsIn, rowsIn, shortKey as short, warningsIn } from './plan'
  import { plain } from './wording'

  interface Props {
    plans: Plan[] | undefined // not there yet
    lost?: string[]
    more?: number // plans that are not shown
    warned?: boolean // the warnings are shown elsewhere
    effect?: string // shown for a plan without changes
  }
  let { plans, lost = [], more = 0, warned = false, effect }: Props = $props()

  const shownMax = 30
  const hidden = new Set(['instance', 'replica', 'task', 'proposal', 'device_inventory'])

  const changes = $derived(
    (plans ?? []).flatMap((plan) => plan.changes ?? []).filter((change) => !hidden.has(change.kind)),
  )
  const { gone, trashed } = $derived(removalsIn(plans ?? [], changes))
  const stored = $derived(changes.filter((change) => change.after && change.kind !== 'trash'))
  const kept = $derived(stored.filter((change) => !change.before || diff(change.before, change.after).length))
  const { named, others } = $derived(rowsIn(plans ?? [], kept))
  const allNotes = $derived([...new Set((plans ?? []).flatMap((plan) => plan.notes ?? []))])
  const { moves, notes } = $derived(movesIn(plans ?? []))
  const warnings = $derived(warningsIn(plans))
  const costs = $derived((plans ?? []).flatMap((plan) => plan.costs ?? []))
  const placements = $derived((plans ?? []).flatMap((plan) => plan.placements ?? []))
  const waiting = $derived((plans ?? []).flatMap((plan) => plan.effects ?? []).filter((effect) => effect.next_start?.length))
  const empty = $derived(!gone.length && !trashed.length && !kept.length && !placements.length)
  const nothing = $derived(empty && !allNotes.length && !plans?.some((plan) => plan.changes?.some((change) => hidden.has(change.kind))))
  // Notes also describe an object that is saved as it is.
  const rows = $derived((plans ?? []).flatMap((plan) => plan.changes ?? []))
  const unchanged = $derived(rows.length > 0 && rows.length === changes.length && empty)
</script>

{#snippet objects(all: typeof changes)}
  {#each all.slice(0, shownMax) as change, i (i)}<li>{wordsOf(change.kind)} <strong>{short(change.key)}</strong></li>{/each}
  {#if all.length > shownMax}<li>{t.act.more(all.length - shownMax)}</li>{/if}
{/snippet}

{#snippet edits(all: typeof changes, unplanned: number)}
  {#each all.slice(0, shownMax) as change, i (i)}
    <li>
      <p>{wordsOf(change.kind)} <strong>{short(change.key)}</strong> <span class="soft">{change.before ? t.act.update : t.act.create}</span></p>
      {#if change.before}<Diff before={change.before} after={change.after} />{/if}
    </li>
  {/each}
  {const omitted = $derived(Math.max(0, all.length - shownMax) + unplanned)}
  {#if omitted}<li class="soft">{t.act.more(omitted)}</li>{/if}
{/snippet}

{#if !plans}
  <p class="soft" role="status">{t.act.planning}…</p>
{:else}
  {#if !warned}<Warnings {warnings} planned />{/if}
  {#if gone.length || lost.length}
    <div class="lost">
      <h3><Icon name="warn" />{t.act.lost}</h3>
      <ul>
        {#each lost as one (one)}<li>{one}</li>{/each}
        {@render objects(gone)}
      </ul>
    </div>
  {/if}
  {#if trashed.length}
    <div class="trashed">
      <h3><Icon name="delete" />{texts.trashed}</h3>
      <ul>{@render objects(trashed)}</ul>
      <p class="soft">{texts.trashedHint}</p>
    </div>
  {/if}
  {#if kept.length || moves.length || notes.length || placements.length || (unchanged && warnings.length)}
    <section>
      <h3>{unchanged ? t.act.nothing : t.act.plan}</h3>
      {#if moves.length}<Moves {moves} />{/if}
      {#if moves.length && plans.length > 1}<p class="soft">{texts.plannedSeparately}</p>{/if}
      <ul class="changes">
        {#each notes as note (note)}<li><Sentence text={note} /></li>{/each}
        {#each waiting as effect (effect.vm)}<li class="soft">{short(effect.vm)}: {effect.next_start?.map(wordsOf).join(', ')} {t.act.waits}</li>{/each}
        {#each moves.length ? [] : placements as placement (placement.vm)}
          <li>
            <p>{placement.decision.node ? t.act.runsOn(short(placement.vm), placement.decision.node) : t.act.runsNowhere(short(placement.vm))}</p>
            <p class="soft">{plain(placement.decision.summary ?? '')}</p>
          </li>
        {/each}
        {@render edits(named, more)}
      </ul>
      {#if others.length}
        <!-- Open if the plan would show nothing else. -->
        <details open={!named.length && !notes.length && !placements.length && !gone.length && !trashed.length}>
          <summary>{texts.related(others.length)}</summary>
          <ul class="changes">{@render edits(others, 0)}</ul>
        </details>
      {/if}
    </section>
  {/if}
  {#each plans.flatMap((plan) => plan.host_networks ?? []) as host (host.node)}
    <section>
      {#each ['restarts', 'removed', 'lost', 'foreign'] as const as list (list)}
        {#if host[list]}<p>{t.act.network[list]}: {host[list].join(', ')}</p>{/if}
      {/each}
      <FileDiffs parts={host.files ?? []} />
    </section>
  {/each}
  {#each costs as cost, i (i)}
    <p>
      <strong>{t.act.cost(money(cost.change, cost.currency, true))}</strong>
      <span class="soft">
        {t.act.costOf(cost.tenant)}{#if cost.budget && cost.budget_left}; {t.act.budgetLeft(short(cost.budget), money(cost.budget_left))}{/if}
      </span>
    </p>
  {/each}
  {#if nothing && !lost.length}<p class="soft">{effect ?? t.act.nothing}</p>{/if}
{/if}

<style>
  h3 {
    display: flex;
    align-items: center;
    gap: 6px;
    margin-bottom: var(--space-1);
  }
  .lost {
    padding: var(--space-3) var(--space-4);
    border-radius: var(--radius);
    background: var(--bad-soft);
  }
  .trashed {
    padding: var(--space-3) var(--space-4);
    border-radius: var(--radius);
    background: var(--sunk);
  }
  .lost h3 {
    color: var(--bad);
  }
  .changes {
    display: grid;
    gap: var(--space-2);
  }
  summary {
    color: var(--text-soft);
    line-height: var(--control);
    cursor: pointer;
  }
  li {
    overflow-wrap: anywhere;
  }
</style>
