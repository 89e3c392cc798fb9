<script lang="ts">
  import type { Objects } from '$/api/client'
  import { polled } from '$/live/polled.svelte'
  import Card from '$/parts/Card.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import type { Tone } from '$/parts/tone'
  import texts from '$/texts/en/storage'

  // The network share of a pool or backup store on each node. path is that of the object in the API.
  let { path, source }: { path: string; source: string } = $props()

  const t = texts.mounts
  const interval = 10_000 // ms
  const tones: Record<string, Tone> = { mounted: 'good', mounting: 'busy', failed: 'bad', manual: 'warn' }
  const mounts = polled<Objects['MountStatus'][]>(() => `${path}/mounts`, () => source, true, interval)
  const manual = $derived((mounts.now ?? []).filter((one) => one.steps))
</script>

<Card title={t.title(source)}>
  {#if mounts.problem}<ProblemView problem={mounts.problem} />{/if}
  {#each mounts.now ?? [] as one (one.node)}
    <p><State tone={tones[one.state] ?? 'idle'} text={`${one.node}: ${one.problem ?? t.mounted}`} long /></p>
  {/each}
  {#if manual.length}
    <p>{t.steps(manual.map((one) => one.node).join(', '))}</p>
    <pre>{manual[0]?.steps?.join(' &&\n')}</pre>
  {/if}
</Card>

<style>
  pre {
    white-space: pre-wrap;
    overflow-wrap: anywhere;
  }
</style>
