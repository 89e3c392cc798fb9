<script lang="ts">
  import type { Objects } from '$/api/client'
  import type { Figures } from '$/live/figures.svelte'
  import Graphs from '$/parts/Graphs.svelte'
  import parts from '$/texts/en/parts'

  let { vm, stats }: { vm: Objects['VM']; stats: Figures<Objects['VMStats']> } = $props()

  const points = $derived(stats.now?.points ?? [])
</script>

<Graphs
  {stats}
  vcpus={stats.now?.cpus || vm.cpus}
  memory={[
    { label: parts.graphs.given, values: points.map((point) => point.memory_bytes) },
    { label: parts.graphs.used, values: points.map((point) => point.memory_rss_bytes) },
  ]}
/>
