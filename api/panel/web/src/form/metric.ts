import { wordsOf } from '../parts/fields'
import t from '../texts/en/metrics'
import { capital } from './schema'

/** chartedMetrics are offered even before a new cluster has recorded them. */
export const chartedMetrics = Object.entries(t.charts).flatMap(([kind, charts]) => {
  return Object.values(charts).flat().map((name) => `${kind}_${name}`)
})

/** metricTitle says a metric in words, with the unit of its thresholds: vm_cpu_percent is "VM CPU (percent)". */
export function metricTitle(metric: string): string {
  const [, subject = metric, unit] = /^(.+?)_((?:bytes_)?per_second|bytes|percent|ms|seconds|watts|celsius)$/.exec(metric) ?? []
  return capital(wordsOf(subject)) + (unit ? ` (${unit.replaceAll('_', ' ')})` : '')
}
