<script lang="ts">
  import type { Objects } from '$/api/client'
  import { polled } from '$/live/polled.svelte'
  import Button from '$/parts/Button.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import nodes from '$/texts/en/nodes'

  // One page of a host's systemd journal. The parent creates it again for another source or boot.
  let { name, source, boot, filter, reloads }: { name: string; source: string; boot: string; filter: string; reloads: number } = $props()

  const t = nodes.log
  const priorityWarning = 4
  let cursors = $state<string[]>([]) // of the older pages that have been opened
  const before = $derived(cursors.at(-1))
  let retries = $state(0)
  const page = polled<Objects['NodeJournal']>(
    () => `/v1/nodes/${name}/journal?${new URLSearchParams({ source, boot, tail: '500', ...(before && { before }) })}`,
    () => reloads + retries,
    false,
  )
  const textOf = (line: Objects['JournalLine']) => `${line.program ?? ''}: ${line.message}`
  const timeOf = (line: Objects['JournalLine']) => new Date(line.time).toLocaleString('sv') // e.g. 2026-01-31 12:00:00
  const lines = $derived((page.now?.lines ?? []).filter((line) => textOf(line).toLowerCase().includes(filter.toLowerCase())).reverse())
  const older = $derived(page.now?.older)
</script>

{#if page.problem}<ProblemView problem={page.problem} retry={() => retries++} />{/if}
<div class="pages">
  <p class="soft">{#if page.now}{lines.length ? t.page(cursors.length + 1) : t.none}{/if}</p>
  {#if cursors.length}<Button onclick={() => cursors.pop()}>{t.newer}</Button>{/if}
  {#if older}<Button onclick={() => cursors.push(older)}>{t.older}</Button>{/if}
</div>
<pre>{#each lines as line, i (i)}<span class={{ warning: line.priority <= priorityWarning }}>{timeOf(line)} {textOf(line)}</span>{/each}</pre>

<style>
  .pages {
    display: flex;
    align-items: center;
    gap: var(--space-3);
  }
  p {
    flex: 1;
  }
  pre {
    margin-top: var(--space-3);
    font-size: var(--type-small);
    white-space: pre-wrap;
    overflow-wrap: anywhere;
  }
  span {
    display: block;
  }
  .warning {
    font-weight: 700;
  }
</style>
