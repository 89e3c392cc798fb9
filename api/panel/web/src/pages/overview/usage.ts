import type { Objects } from '../../api/client'
import { cpuPercent } from '../../format'

type Usage = Objects['VMUsage']

/** Matrix is the answer to a PromQL query over a range. */
export interface Matrix {
  data?: { result?: { values: [number, string][] }[] }
}

const step = 60 // seconds between two points
export const topMax = 8

/** lineOf makes a chart's line of the first series. A minute without data is a gap. */
export function lineOf(matrix: Matrix, label: string): { times: number[]; series: { label: string; values: (number | null)[] }[] } {
  const points = matrix.data?.result?.[0]?.values ?? []
  const known = new Map(points.map(([at, value]) => [at, Number(value)]))
  const times: number[] = []
  for (let at = points[0]?.[0] ?? 1; at <= (points.at(-1)?.[0] ?? 0); at += step) times.push(at)
  return { times, series: [{ label, values: times.map((at) => known.get(at) ?? null) }] }
}

export const measures = {
  cpu: (now: Usage, cpus: number): number => cpuPercent(now.cpu_percent, cpus),
  memory: (now: Usage): number => now.memory_rss_bytes,
  disk: (now: Usage): number => now.disk_read_bytes_per_second + now.disk_write_bytes_per_second,
  network: (now: Usage): number => now.network_receive_bytes_per_second + now.network_send_bytes_per_second,
}

/** busiest are the VMs that use the most of a resource. */
export function busiest<T extends { now: Usage; cpus: number }>(vms: readonly T[], by: keyof typeof measures): T[] {
  return vms.toSorted((a, b) => measures[by](b.now, b.cpus) - measures[by](a.now, a.cpus)).slice(0, topMax)
}
