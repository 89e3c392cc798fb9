<script lang="ts">
  import { money } from '$/format'
  import Diff from '$/parts/Diff.svelte'
  import FileDiffs from '$/parts/FileDiffs.svelte'
  import Icon from '$/parts/Icon.svelte'
  import { diff } from '$/parts/diff'
  import { wordsOf } from '$/parts/fields'
  import t from '$/texts/en/parts'
  import type { Plan } from './act.svelte'

  interface Props {
    plans: Plan[] | undefined // not there yet
    lost?: string[]
    more?: number // plans that are not shown
  }
  let { plans, lost = [], more = 0 }: Props = $props()

  const shownMax = 30
  const warningMark = 'warning: '
  const hidden = new Set(['instance', 'replica', 'task', 'proposal'])

  const changes = $derived(
    (plans ?? []).flatMap((plan) => plan.changes ?? []).filter((change) => !hidden.has(change.kind)),
  )
  const gone = $derived(changes.filter((change) => !change.after))
  const kept = $derived(changes.filter((change) => change.after && (!change.before || diff(change.before, change.after).length)))
  const allNotes = $derived([...new Set((plans ?? []).flatMap((plan) => plan.notes ?? []))])
  const notes = $derived(allNotes.filter((note) => !note.startsWith(warningMark)))
  const warnings = $derived(allNotes.filter((note) => note.startsWith(warningMark)).map((note) => note.slice(warningMark.length)))
  const costs = $derived((plans ?? []).flatMap((plan) => plan.costs ?? []))
  const placements = $derived((plans ?? []).flatMap((plan) => plan.placements ?? []))
  const waiting = $derived((plans ?? []).flatMap((plan) => plan.effects ?? []).filter((effect) => effect.next_start?.length))
  const nothing = $derived(!gone.length && !kept.length && !allNotes.length && !placements.length && !plans?.some((plan) => plan.changes?.some((change) => hidden.has(change.kind))))
  // Notes also describe an object that is saved as it is.
  const rows = $derived((plans ?? []).flatMap((plan) => plan.changes ?? []))
  const unchanged = $derived(rows.length > 0 && rows.length === changes.length && !gone.length && !kept.length && !placements.length)

  function short(key: string): string {
    return key.replace(/^default\//, '')
  }
</script>

{#if !plans}
  <p class="soft" role="status">{t.act.planning}…</p>
{:else}
  {#if warnings.length}
    <div class="warnings">
      <h3><Icon name="warn" />{t.warnings}</h3>
      <ul>
        {#each warnings as warning (warning)}<li>{warning}</li>{/each}
      </ul>
    </div>
  {/if}
  {#if gone.length || lost.length}
    <div class="lost">
      <h3><Icon name="warn" />{t.act.lost}</h3>
      <ul>
        {#each lost as one (one)}<li>{one}</li>{/each}
        {#each gone.slice(0, shownMax) as change (change.kind + change.key)}<li>{wordsOf(change.kind)} <strong>{short(change.key)}</strong></li>{/each}
        {#if gone.length > shownMax}<li>{t.act.more(gone.length - shownMax)}</li>{/if}
      </ul>
    </div>
  {/if}
  {#if kept.length || notes.length || placements.length || (unchanged && warnings.length)}
    <section>
      <h3>{unchanged ? t.act.nothing : t.act.plan}</h3>
      <ul class="changes">
        {#each notes as note (note)}<li>{note}</li>{/each}
        {#each kept.slice(0, shownMax) as change (change.kind + change.key)}
          <li>
            <p>{wordsOf(change.kind)} <strong>{short(change.key)}</strong> <span class="soft">{change.before ? t.act.update : t.act.create}</span></p>
            {#if change.before}<Diff before={change.before} after={change.after} />{/if}
          </li>
        {/each}
        {#if kept.length + more > shownMax}<li class="soft">{t.act.more(Math.max(0, kept.length - shownMax) + more)}</li>{/if}
        {#each waiting as effect (effect.vm)}<li class="soft">{short(effect.vm)}: {effect.next_start?.map(wordsOf).join(', ')} {t.act.waits}</li>{/each}
        {#each placements as placement (placement.vm)}
          <li>
            <p>{placement.decision.node ? t.act.runsOn(short(placement.vm), placement.decision.node) : t.act.runsNowhere(short(placement.vm))}</p>
            <p class="soft">{placement.decision.summary}</p>
          </li>
        {/each}
      </ul>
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
  {#if nothing && !lost.length}<p class="soft">{t.act.nothing}</p>{/if}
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
  .warnings {
    padding: var(--space-3) var(--space-4);
    border-radius: var(--radius);
    background: var(--warn-soft);
  }
  .warnings h3 {
    color: var(--warn);
  }
  .lost h3 {
    color: var(--bad);
  }
  .changes {
    display: grid;
    gap: var(--space-2);
  }
  li {
    overflow-wrap: anywhere;
  }
</style>
