import { expect, it } from 'vitest'
import type { Objects } from '../../api/client'
import { busiest, lineOf, measures } from './usage'

it('shows a minute without data as a gap', () => {
  const line = lineOf({ data: { result: [{ values: [[60, '1'], [180, '3']] }] } }, 'used')
  expect(line).toEqual({ times: [60, 120, 180], series: [{ label: 'used', values: [1, null, 3] }] })
  expect(lineOf({}, '').times).toEqual([])
})

it('lists the eight VMs that use the most', () => {
  const vms = Array.from({ length: 20 }, (_, i) => ({ i, cpus: 1, now: { cpu_percent: i, memory_rss_bytes: -i } as Objects['VMUsage'] }))
  expect(busiest(vms, 'cpu').map(({ i }) => i)).toEqual([19, 18, 17, 16, 15, 14, 13, 12])
  expect(busiest(vms, 'memory')[0]!.i).toBe(0)
})

it('measures the CPU usage of a VM against all its vCPUs', () => {
  const vm = (cpus: number, cpu_percent: number) => ({ cpus, now: { cpu_percent } as Objects['VMUsage'] })
  const shown = busiest([vm(2, 162), vm(1, 104), vm(0, 5)], 'cpu').map(({ now, cpus }) => measures.cpu(now, cpus))
  expect(shown).toEqual([100, 81, 5])
})
