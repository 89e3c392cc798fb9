import type { Objects } from '../api/client'

/** aligned puts metrics on one regular time axis. A step without data is null, so that a graph shows the gap. */
export function aligned(
  past: Pick<Objects['ObjectHistory'], 'metrics' | 'step_seconds'> | undefined,
  metrics: string[],
  labelOf: (metric: string) => string,
): { times: number[]; series: { label: string; values: (number | null)[] }[] } {
  const found = (past?.metrics ?? []).filter((one) => metrics.includes(one.metric) && one.points?.length)
  const all = found.flatMap((one) => one.points!.map((point) => point.t))
  const times: number[] = []
  for (let at = Math.min(...all), end = Math.max(...all); at <= end; at += past!.step_seconds) times.push(at)
  const series = found.map((one) => {
    const values = new Map(one.points!.map((point) => [point.t, point.v]))
    return { label: labelOf(one.metric), values: times.map((at) => values.get(at) ?? null) }
  })
  return { times, series }
}
