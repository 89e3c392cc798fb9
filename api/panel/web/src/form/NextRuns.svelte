<script lang="ts">
  import texts from '$/texts/en/inputs'

  // times is undefined while they are not known.
  let { times, note }: { times: string[] | undefined; note?: string } = $props()

  const t = texts.schedule
  const shownMax = 3
  const style = { weekday: 'short', month: 'short', day: 'numeric', hour: '2-digit', minute: '2-digit', hourCycle: 'h23' } as const

  function textOf(time: Date): string {
    return time.toLocaleString('en', { ...style, year: time.getFullYear() === new Date().getFullYear() ? undefined : 'numeric' })
  }
</script>

<div>
  <p class="soft">{t.next}</p>
  <ul aria-label={t.next} aria-live="polite">
    {#each times?.slice(0, shownMax) ?? [] as time (time)}
      <li><time datetime={time}>{textOf(new Date(time))}</time></li>
    {:else}
      <li>{times ? t.never : '…'}</li>
    {/each}
  </ul>
  {#if note}<p class="soft">{note}</p>{/if}
</div>

<style>
  div {
    padding: var(--space-2) var(--space-3);
    border-radius: var(--radius);
    background: var(--sunk);
  }
  p {
    font-size: var(--type-small);
  }
  ul {
    display: flex;
    flex-wrap: wrap;
    gap: 0 var(--space-5);
  }
  li:first-child {
    font-weight: 600;
  }
</style>
