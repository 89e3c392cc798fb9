<script lang="ts">
  import Card from '$/parts/Card.svelte'
  import State from '$/parts/State.svelte'
  import t from '$/texts/en/jobs'
  import type { Job, look } from './job'

  let { job, jobs, lookOf }: { job: Job; jobs: Job[]; lookOf: (job: Job) => ReturnType<typeof look> } = $props()

  const [width, height, stepX, stepY, jobsMax] = [160, 52, 220, 68, 60]

  // The jobs connected to this one, each a column right of everything that it requires.
  const placed = $derived.by(() => {
    const names = (of: Job): string[] => [...(of.requires ?? []), ...(of.conflicts ?? [])]
    const found = new Map([[job.name, job]])
    for (const from of found.values()) {
      const near = names(from)
      for (const to of jobs) if (found.size < jobsMax && (near.includes(to.name) || names(to).includes(from.name))) found.set(to.name, to)
    }
    const columns = new Map<string, number>()
    function columnOf(name: string): number {
      if (!found.has(name)) return -1
      if (!columns.has(name)) {
        columns.set(name, 0) // an edit in progress may show a cycle for a moment
        columns.set(name, 1 + Math.max(-1, ...(found.get(name)!.requires ?? []).map(columnOf)))
      }
      return columns.get(name)!
    }
    const rows: number[] = []
    return new Map(
      [...found.keys()].sort().map((name) => {
        const column = columnOf(name)
        rows[column] = (rows[column] ?? -1) + 1
        return [name, { job: found.get(name)!, x: column * stepX, y: rows[column] * stepY }]
      }),
    )
  })
  const boxes = $derived([...placed.values()])
  const size = $derived({ x: Math.max(...boxes.map((b) => b.x)) + stepX, y: Math.max(...boxes.map((b) => b.y)) + height })

  function line(fromName: string, toName: string): string {
    const [from, to] = [placed.get(fromName), placed.get(toName)].sort((a, b) => (a?.x ?? 0) - (b?.x ?? 0))
    if (!from || !to) return ''
    const [x1, y1, y2] = [from.x + width, from.y + height / 2, to.y + height / 2]
    if (from.x === to.x) return `M${x1} ${y1}C${x1 + 30} ${y1} ${x1 + 30} ${y2} ${x1} ${y2}`
    return `M${x1} ${y1}C${x1 + 30} ${y1} ${to.x - 30} ${y2} ${to.x} ${y2}`
  }
</script>

{#if boxes.length > 1}
  <Card title={t.graph}>
    <div class="scroll">
      <div class="graph" style:width="{size.x}px" style:height="{size.y}px">
        <svg width={size.x} height={size.y} aria-hidden="true">
          {#each boxes as { job: to } (to.id)}
            {#each to.requires ?? [] as from}{#if placed.has(from)}<path d="{line(from, to.name)}m-7 -4l7 4l-7 4" />{/if}{/each}
            {#each to.conflicts ?? [] as from}<path d={line(from, to.name)} stroke-dasharray="4 4" />{/each}
          {/each}
        </svg>
        {#each boxes as { job: each, x, y } (each.id)}
          <a href="/jobs/{each.tenant}/{each.name}" aria-current={each.name === job.name ? 'page' : undefined} style:left="{x}px" style:top="{y}px">
            <span>{each.name}</span>
            <State {...lookOf(each)} />
          </a>
        {/each}
      </div>
    </div>
    <p>{t.graphKey}</p>
  </Card>
{/if}

<style>
  .scroll {
    overflow-x: auto;
  }
  .graph {
    position: relative;
  }
  path {
    fill: none;
    stroke: var(--text-soft);
    stroke-width: 1.5;
  }
  a {
    position: absolute;
    display: grid;
    align-content: center;
    box-sizing: border-box;
    width: 160px;
    height: 52px;
    padding: 0 var(--space-3);
    border: 1px solid var(--line-strong);
    border-radius: var(--radius);
    background: var(--surface);
    color: var(--text);
  }
  a[aria-current] {
    border-color: var(--accent);
  }
  span {
    overflow: hidden;
    text-overflow: ellipsis;
    white-space: nowrap;
  }
  p {
    margin-top: var(--space-3);
    color: var(--text-soft);
  }
</style>
