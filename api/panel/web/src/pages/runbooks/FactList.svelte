<script lang="ts">
  import { plainError } from '$/act/wording'
  import type { Objects } from '$/api/client'
  import { readable } from '$/health/finding'
  import { objectCell } from '$/pages/alerts/alert'
  import Button from '$/parts/Button.svelte'
  import State from '$/parts/State.svelte'
  import Time from '$/parts/Time.svelte'
  import type { Tone } from '$/parts/tone'
  import t from '$/texts/en/diagnosis'

  // `subject` is the key of the diagnosed object, which needs no link.
  let { facts, subject, cites = [] }: { facts: Objects['DiagnosisFact'][]; subject: string; cites?: number[] } = $props()

  const foldedMax = 5
  const tones: Record<string, Tone> = { failure: 'bad', change: 'warn', metric: 'warn' }

  let unfolded = $state(false)
  const folded = $derived(facts.filter((fact, i) => i < foldedMax || cites.includes(fact.number)))
</script>

<ol>
  {#each unfolded ? facts : folded as fact (fact.number)}
    {const source = $derived(fact.sources?.[0])}
    {const link = $derived(source?.key && source.key !== subject ? objectCell(source.kind, source.key) : undefined)}
    <li>
      <span class="type">
        <span class="soft number">{fact.number}.</span>
        <State tone={tones[fact.type] ?? 'idle'} text={t.types[fact.type] ?? fact.type} />
      </span>
      <div>
        {readable(plainError(fact.text))}
        <p class="soft">
          {#if cites.includes(fact.number)}<strong>{t.cited}</strong>{/if}
          {#if fact.time}<Time at={fact.time} />{/if}
          {#if link?.href}<a href={link.href}>{link.text}</a>{/if}
          {#if fact.type === 'change' && fact.index}<a href="/audit/{fact.index}">{t.auditRecord}</a>{/if}
          {#if fact.next}<code>{fact.next}</code>{/if}
        </p>
      </div>
    </li>
  {/each}
</ol>
{#if folded.length < facts.length}
  <Button look="quiet" icon={unfolded ? 'up' : 'down'} aria-expanded={unfolded} onclick={() => (unfolded = !unfolded)}>
    {unfolded ? t.showFewer : t.showAll(facts.length)}
  </Button>
{/if}

<style>
  li {
    display: grid;
    grid-template-columns: 140px minmax(0, 1fr);
    align-items: start;
    gap: 0 var(--space-2);
    padding: 6px 0;
    overflow-wrap: anywhere;
  }
  .type {
    display: grid;
    grid-template-columns: 26px auto;
  }
  p {
    display: flex;
    flex-wrap: wrap;
    align-items: baseline;
    gap: var(--space-1) var(--space-4);
  }
  @media (max-width: 720px) {
    li {
      grid-template-columns: minmax(0, 1fr);
    }
  }
</style>
