<script lang="ts">
  import t from '$/texts/en/vms'

  interface Props {
    labels: string[] // as key=value
    filter: (label: string) => void
    max?: number // in a table row: how many fit
  }
  let { labels, filter, max }: Props = $props()
</script>

<span class={['labels', { row: max }]}>
  {#each labels.slice(0, max) as label, i (i)}
    <button type="button" tabindex={max ? -1 : 0} title={t.filterBy(label)} onclick={() => filter(label)}>{label}</button>
  {/each}
  {#if max && labels.length > max}<small class="soft" title={labels.slice(max).join('\n')}>+{labels.length - max}</small>{/if}
</span>

<style>
  .labels {
    display: flex;
    flex-wrap: wrap;
    gap: var(--space-1);
  }
  button {
    max-width: 100%;
    padding: 3px 7px;
    border: 0;
    border-radius: var(--radius-large);
    background: var(--chosen);
    font-size: var(--type-small);
    white-space: nowrap;
    text-overflow: ellipsis;
    overflow: hidden;
    cursor: pointer;
  }
  button:hover {
    color: var(--accent);
  }
  .row {
    display: grid;
    grid-auto-columns: minmax(0, max-content);
    grid-auto-flow: column;
    grid-template-rows: auto auto;
    justify-items: start;
    gap: 1px var(--space-1);
    align-content: center;
    height: 33px;
    contain: size layout;
  }
  .row button {
    padding-block: 0;
    line-height: 16px;
  }
  small {
    grid-row: span 2;
    align-self: center;
  }
</style>
