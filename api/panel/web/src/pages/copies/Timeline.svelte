<script lang="ts">
  import { clusterNow } from '$/clock'
  import Icon from '$/parts/Icon.svelte'
  import State from '$/parts/State.svelte'
  import texts from '$/texts/en/copies'
  import type { Snippet } from 'svelte'
  import { type Copy, stateOf, timeOf, titleOf } from './copies'
  import { type Mark, timelineOf } from './timeline'

  interface Props {
    copies: Copy[]
    initial?: Copy
    retentionOf: (copy: Copy) => string
    children: Snippet<[Copy[]]>
  }
  // The children show the copies at the selected mark; at first, those at the initial copy.
  let { copies, initial, retentionOf, children }: Props = $props()

  const t = texts.timeline
  const slotWidth = 26 // px
  let width = $state(0)
  let picked = $state('')

  const slots = $derived(Math.max(2, Math.floor(width / slotWidth)))
  const { lanes, slotOf } = $derived(timelineOf(copies, slots, clusterNow()))
  const ticks = $derived(Object.entries(t.ticks).filter(([age]) => slotOf(Number(age)) > 1 && slotOf(Number(age)) < slots))
  const shown = $derived(copies.find(({ id }) => id === picked) ?? initial ?? copies[0])
  const selected = $derived(lanes.flatMap((lane) => lane.marks).find((mark) => mark.copies.some(({ id }) => id === shown?.id)))

  const leftOf = (slot: number): string => `${(100 * (slots - slot - 0.5)) / slots}%`
  const toneOf = (mark: Mark): string => mark.copies.map((copy) => stateOf(copy).tone).find((tone) => tone !== 'good') ?? 'good'
</script>

<div class="timeline">
  {#each lanes as { kind, marks } (kind)}
    <span class="soft">{texts.kinds[kind] ?? kind}</span>
    <div class="lane">
      {#each marks as mark (mark.copies[0].id)}
        {const [first, ...others] = $derived(mark.copies)}
        {const label = $derived(t.mark([titleOf(first), timeOf(first), stateOf(first).text, retentionOf(first)].filter(Boolean).join(', '), others.length))}
        <button
          style:left={leftOf(mark.slot)}
          data-tone={toneOf(mark)}
          aria-label={label}
          aria-pressed={mark === selected}
          title={label}
          onclick={() => (picked = first.id)}
        >
          <i class={{ many: others.length }}>{others.length ? mark.copies.length : ''}</i>
          {#if mark.copies.some(retentionOf)}<span class="lock"><Icon name="secret" size={11} /></span>{/if}
        </button>
      {/each}
    </div>
  {/each}
  <div class="axis soft" aria-hidden="true" bind:clientWidth={width}>
    {#each ticks as [age, text] (age)}<small style:left={leftOf(slotOf(Number(age)))}>{text}</small>{/each}
    <small style:left={leftOf(0)}>{t.now}</small>
  </div>
</div>
{#if copies.some((copy) => copy.diverged || retentionOf(copy))}
  <p class="legend soft">
    <State tone="good" text={t.legend.ancestor} />
    <State tone="warn" text={t.legend.other} />
    <span><Icon name="secret" size={11} />{t.legend.retained}</span>
  </p>
{/if}
{#if selected}{@render children(selected.copies)}{/if}

<style>
  .timeline {
    display: grid;
    grid-template-columns: min-content minmax(0, 1fr);
    align-items: center;
    column-gap: var(--space-4);
  }
  .lane,
  .axis {
    position: relative;
    grid-column: 2;
    height: 26px;
  }
  .lane {
    background: linear-gradient(var(--line), var(--line)) center / 100% 2px no-repeat;
  }
  button,
  small {
    position: absolute;
    translate: -50%;
    white-space: nowrap;
  }
  button {
    display: grid;
    place-content: center;
    width: 26px;
    height: 26px;
    padding: 0;
    border: 2px solid transparent;
    border-radius: 50%;
    background: none;
    cursor: pointer;
  }
  button:hover,
  [aria-pressed='true'] {
    border-color: var(--tone);
    background: var(--surface);
  }
  i {
    width: 12px;
    height: 12px;
    border-radius: 3px;
    background: var(--tone);
    color: var(--surface);
    font: 600 10px / 18px var(--font);
  }
  [data-tone='good'] i {
    border-radius: 50%;
  }
  .lock {
    position: absolute;
    top: -5px;
    right: -6px;
    border-radius: 3px;
    background: var(--surface);
    color: var(--text);
  }
  .legend {
    display: flex;
    flex-wrap: wrap;
    gap: 0 var(--space-4);
    margin-bottom: var(--space-2);
    font-size: var(--type-small);
  }
  .legend span {
    display: inline-flex;
    align-items: center;
    gap: 5px;
  }
  .many {
    width: 18px;
    height: 18px;
  }
</style>
