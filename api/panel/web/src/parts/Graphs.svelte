<script lang="ts">
  import { bytes, cpuPercent, rate } from '$/format'
  import type { Figures } from '$/live/figures.svelte'
  import t from '$/texts/en/parts'
  import Card from './Card.svelte'
  import Chart, { type Series } from './Chart.svelte'
  import ProblemView from './ProblemView.svelte'

  /** Measured is what a node tells of itself and of a guest alike. */
  interface Measured {
    at: string
    cpu_percent: number | null
    disk_read_bytes_per_second: number | null
    disk_write_bytes_per_second: number | null
    network_receive_bytes_per_second: number | null
    network_send_bytes_per_second: number | null
  }
  // What a node or a guest uses of its processors, memory, disks and networks.
  interface Props {
    stats: Figures<{ points?: Measured[] | null }>
    memory: Series[]
    room?: number
    vcpus?: number // of a VM
  }
  let { stats, memory, room, vcpus = 1 }: Props = $props()

  const g = t.graphs
  const points = $derived(stats.now?.points ?? [])
  const times = $derived(points.map((point) => new Date(point.at).getTime() / 1000))
  const series = (label: string, of: (point: Measured) => number | null): Series => ({ label, values: points.map(of) })
  const cpu = (point: Measured): number | null => point.cpu_percent && cpuPercent(point.cpu_percent, vcpus)
</script>

{#if stats.problem && !stats.now}<ProblemView problem={stats.problem} />{/if}
{#if stats.now}
  <Card>
    <div class="graphs">
      <Chart title={g.cpu} {times} top={100} format={(value) => `${Math.round(value)} %`} series={[series(g.used, cpu)]} />
      <Chart title={g.memory} {times} top={room} format={bytes} series={memory} />
      <Chart title={g.disks} {times} format={rate} series={[series(g.read, (point) => point.disk_read_bytes_per_second), series(g.write, (point) => point.disk_write_bytes_per_second)]} />
      <Chart title={g.network} {times} format={rate} series={[series(g.receive, (point) => point.network_receive_bytes_per_second), series(g.send, (point) => point.network_send_bytes_per_second)]} />
    </div>
  </Card>
{/if}

<style>
  .graphs {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(100%, 420px), 1fr));
    gap: var(--space-5);
  }
</style>
