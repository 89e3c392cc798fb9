<script lang="ts">
  import type { Objects } from '$/api/client'
  import { polled } from '$/live/polled.svelte'
  import Card from '$/parts/Card.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Rows, { type Cell } from '$/parts/Rows.svelte'
  import type { Tone } from '$/parts/tone'
  import nodes from '$/texts/en/nodes'

  // The health of the node's disks, arrays and bonds.
  let { name }: { name: string } = $props()

  const t = nodes.components
  const tones: Record<string, Tone> = { ok: 'good', failing: 'bad' }
  const health = polled<Objects['HardwareHealth']>(() => `/v1/nodes/${name}/hardware`)
  const row = (c: Objects['HardwareComponent']): Cell[] => [
    { text: c.name },
    { text: t.types[c.type] ?? c.type },
    { text: t.states[c.state] ?? c.state, tone: tones[c.state] ?? 'idle' },
    { text: c.detail },
    { text: c.serial },
    { text: [...(c.system ? [t.host] : []), ...(c.pools ?? []), ...(c.stores ?? []), ...(c.bridges ?? [])].join(', ') },
    { text: c.vms?.join(', ') },
  ]
</script>

<Card title={t.title}>
  {#if health.problem}
    <ProblemView problem={health.problem} />
  {:else if health.now}
    <Rows heads={t.heads} rows={(health.now.components ?? []).map(row)} empty={t.none} />
  {/if}
</Card>
