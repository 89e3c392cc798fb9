<script lang="ts">
  import type { Objects } from '$/api/client'
  import { figures } from '$/live/figures.svelte'
  import Graphs from '$/parts/Graphs.svelte'
  import parts from '$/texts/en/parts'

  let { vm }: { vm: Objects['VM'] } = $props()

  const stats = figures<Objects['VMStats']>(() => `/v1/vms/${vm.name}/stats?tenant=${vm.tenant}&window=30m&step=10s`)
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
