<script lang="ts">
  import type { Objects } from '$/api/client'
  import { bytes, cpuPercent, percent, rate } from '$/format'
  import Ref from '$/pages/Ref.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import Meter from '$/parts/Meter.svelte'
  import Time from '$/parts/Time.svelte'
  import t from '$/texts/en/summary'
  import vms, { one } from '$/texts/en/vms'
  import { type Guest, addressesOf, stateOf } from './guest'

  let { guest, stats }: { guest: Guest; stats?: Objects['VMStats'] } = $props()

  const { vm, instance } = $derived(guest)
  const now = $derived(stats?.now)
  const cpus = $derived(stats?.cpus || vm.cpus)
  const memory = $derived(now?.memory_bytes || vm.memory_bytes)
  const cpuUsed = $derived(cpuPercent(now?.cpu_percent ?? 0, cpus))
  const memoryUsed = $derived(Math.min(now?.memory_rss_bytes ?? 0, memory))
  const textOf = (used: string, whole: string): string => (now ? vms.usageOf(used, whole) : whole)
</script>

{#snippet node()}<Ref kind="node" key={instance?.owner ?? ''} />{/snippet}
{#snippet since()}<Time at={instance?.started_at} />{/snippet}

<Card title={t.usage}>
  <div>
    <Meter label={t.cpu} used={cpuUsed} whole={100} text={textOf(percent(cpuUsed, 100), vms.cpuCount(cpus))} />
    <Meter label={t.memory} used={memoryUsed} whole={memory} text={textOf(bytes(memoryUsed), bytes(memory))} calm />
  </div>
  <Facts
    facts={[
      { name: t.disk, value: now && t.diskRates(rate(now.disk_read_bytes_per_second), rate(now.disk_write_bytes_per_second)) },
      { name: t.network, value: now && t.networkRates(rate(now.network_receive_bytes_per_second), rate(now.network_send_bytes_per_second)) },
      { name: vms.addresses, value: addressesOf(guest) },
      { name: one.runsOn, show: node, hidden: !instance?.owner },
      { name: vms.since, show: since, hidden: stateOf(guest) !== 'running' },
    ]}
  />
</Card>

<style>
  div {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(200px, 1fr));
    gap: var(--space-3) var(--space-6);
    margin-bottom: var(--space-4);
  }
</style>
