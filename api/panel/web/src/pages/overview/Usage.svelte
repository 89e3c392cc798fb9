<script lang="ts">
  import type { Objects } from '$/api/client'
  import { region } from '$/api/region'
  import { bytes, rate } from '$/format'
  import { figures } from '$/live/figures.svelte'
  import { polled } from '$/live/polled.svelte'
  import { hrefOf } from '$/pages/registry'
  import Card from '$/parts/Card.svelte'
  import Chart from '$/parts/Chart.svelte'
  import Rows from '$/parts/Rows.svelte'
  import { session } from '$/session/session.svelte'
  import t from '$/texts/en/overview'
  import { type Matrix, busiest, lineOf, measures, topMax } from './usage'

  // The last hour of the cluster, or of the user's VMs, and the VMs that use the most now.
  let { memory }: { memory: number } = $props()

  const own = $derived(session.tenants.length > 0)
  const percent = (value: number): string => `${Math.round(value)} %`
  const history = (query: () => string) => polled<Matrix>(() => `/v1/prometheus/api/v1/query?query=${encodeURIComponent(`${query()}[1h:1m]`)}`)
  const cpu = history(() => (own ? 'avg(vm_cpu_percent)' : 'avg(node_cpu_percent)'))
  const used = history(() => (own ? 'sum(vm_memory_rss_bytes)' : 'sum(node_memory_used_bytes)'))
  const top = region ? '' : `&top=${topMax}` // another region may run a release without this parameter
  const stats = figures<{ items: Objects['VMStats'][] }>(() => `/v1/stats/vms?tenant=*${top}`)

  let by = $state<keyof typeof measures>('cpu')
  const rows = $derived(
    busiest(stats.now?.items ?? [], by).map(({ name, tenant, now, cpus }) => [
      { text: name, href: hrefOf('vm', name, tenant) },
      { text: percent(measures.cpu(now, cpus)) },
      { text: bytes(measures.memory(now)) },
      { text: rate(measures[by === 'network' ? by : 'disk'](now)) },
    ]),
  )
</script>

{#if cpu.now && used.now}
  <Card title={t.lastHour}>
    {#if lineOf(cpu.now, '').times.length > 1}
      <Chart title={t.busy} {...lineOf(cpu.now, t.usedNow)} top={100} format={percent} />
      <Chart title={t.used} {...lineOf(used.now, t.usedNow)} top={own ? 0 : memory} format={bytes} />
    {:else}
      <p class="soft">{t.historyNone}</p>
    {/if}
  </Card>
{/if}
{#if stats.now}
  <Card title={t.top}>
    {#snippet more()}
      <select class="plain" aria-label={t.topBy} bind:value={by}>
        {#each Object.entries(t.measures) as [value, label] (value)}<option {value}>{label}</option>{/each}
      </select>
    {/snippet}
    <Rows heads={[t.vm, t.measures.cpu, t.measures.memory, t.measures[by === 'network' ? by : 'disk']]} {rows} empty={t.topNone} />
  </Card>
{/if}

<style>
  select {
    width: auto;
  }
</style>
