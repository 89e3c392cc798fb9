<script lang="ts" module>
  /** Series is one line of a chart. */
  export interface Series {
    label: string
    values: (number | null)[]
  }
</script>

<script lang="ts">
  import type uPlot from 'uplot'
  import { timeOfDay } from '$/format'
  import { look } from '$/settings.svelte'

  interface Props {
    title: string
    times: number[] // seconds since 1970
    series: Series[]
    format: (value: number) => string
    top?: number // of the scale at least
    marks?: { from: number; to: number; low: number; high: number }[] // anomalies, with their expected range
  }
  let { title, times, series, format, top = 0, marks = [] }: Props = $props()

  const height = 150
  const doublings = Array.from({ length: 50 }, (_, i) => 2 ** i)
  let plot: uPlot | undefined
  const latest = $derived(series.map((one) => ({ label: one.label, value: one.values.at(-1) })))
  const summary = $derived(latest.map(({ label, value }) => `${label} ${value == null ? '–' : format(value)}`).join(', '))
  const shown = $derived<uPlot.AlignedData>([times, ...series.map((one) => one.values)])

  function colour(name: string): string {
    return getComputedStyle(document.documentElement).getPropertyValue(name).trim()
  }

  function timeLabels(splits: number[]): string[] {
    const span = splits.at(-1)! - splits[0]!
    if (span > 2 * 86_400) return splits.map((at) => new Date(at * 1000).toLocaleDateString('en', { month: 'short', day: 'numeric' }))
    return splits.map((at) => timeOfDay(at * 1000).slice(0, span < 300 ? 8 : 5))
  }

  function drawMarks(on: uPlot): void {
    const { ctx, bbox } = on
    ctx.save()
    ctx.beginPath()
    ctx.rect(bbox.left, bbox.top, bbox.width, bbox.height)
    ctx.clip()
    ctx.globalAlpha = 0.3
    for (const { from, to, low, high } of marks) {
      const x = on.valToPos(from, 'x', true) - 2
      const width = on.valToPos(to, 'x', true) - x + 2
      const y = on.valToPos(high, 'y', true)
      ctx.fillStyle = colour('--bad')
      ctx.fillRect(x, bbox.top, width, bbox.height)
      ctx.fillStyle = colour('--good')
      ctx.fillRect(x - 4, y, width + 8, Math.max(2, on.valToPos(low, 'y', true) - y))
    }
    ctx.restore()
  }

  function options(width: number): uPlot.Options {
    const axis = { stroke: colour('--text-faint'), grid: { stroke: colour('--line'), width: 1 }, ticks: { show: false }, font: `11px ${colour('--font')}` }
    const steps = format(0).includes('B') ? { incrs: doublings } : {} // bytes are counted in KiB, and lines stand at whole ones
    return {
      width,
      height,
      legend: { show: false },
      hooks: { drawAxes: [drawMarks] },
      cursor: { points: { size: 6 }, y: false },
      scales: { y: { range: (_, __, most) => [0, Math.max(top, (most ?? 0) * 1.1, 0.001)] } },
      axes: [
        { ...axis, values: (_, splits) => timeLabels(splits), space: 70, size: 24 },
        { ...axis, values: (_, splits) => splits.map(format), size: 72, space: 36, ...steps },
      ],
      series: [{}, ...series.map((one, i) => ({ label: one.label, stroke: colour(`--series-${i + 1}`), width: 1.5, points: { show: false } }))],
    }
  }

  let element: HTMLElement | undefined = $state()

  // Another theme needs other colours, and with them another plot.
  $effect(() => {
    void look.theme
    const inside = element
    if (!inside) return
    let gone = false
    const observer = new ResizeObserver(() => plot?.setSize({ width: inside.clientWidth, height }))
    void Promise.all([import('uplot'), import('uplot/dist/uPlot.min.css')]).then(([{ default: Plot }]) => {
      if (gone) return
      plot = new Plot(options(inside.clientWidth), shown, inside)
      observer.observe(inside)
    })
    return () => {
      gone = true
      observer.disconnect()
      plot?.destroy()
      plot = undefined
    }
  })

  $effect(() => {
    const now = shown
    plot?.setData(now)
  })
</script>

<figure>
  <figcaption>
    <strong>{title}</strong>
    {#each latest as one, i (one.label)}
      <span class="soft number"><i class="series{i + 1}"></i>{one.label} {one.value == null ? '–' : format(one.value)}</span>
    {/each}
  </figcaption>
  <div class="plot" role="img" aria-label="{title}: {summary}" bind:this={element}></div>
</figure>

<style>
  figure {
    min-width: 0;
  }
  figcaption {
    display: flex;
    flex-wrap: wrap;
    justify-content: flex-end;
    gap: 0 var(--space-4);
    margin-bottom: var(--space-2);
  }
  strong {
    margin-right: auto;
    font-weight: 500;
  }
  .plot {
    height: 150px;
    overflow: hidden;
  }
  i {
    display: inline-block;
    width: 10px;
    height: 3px;
    margin-right: 6px;
    border-radius: 2px;
    vertical-align: middle;
  }
  .series1 {
    background: var(--series-1);
  }
  .series2 {
    background: var(--series-2);
  }
  .series3 {
    background: var(--series-3);
  }
  .series4 {
    background: var(--series-4);
  }
</style>
