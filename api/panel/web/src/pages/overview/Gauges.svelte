<script lang="ts">
  import { bytes, number } from '$/format'
  import { unreachable } from '$/frame/unreachable.svelte'
  import { followStatus } from '$/pages/backups/status.svelte'
  import texts from '$/texts/en/overview'
  import Gauge from './Gauge.svelte'
  import { type Capacity, type Load, coverageOf, serves } from './summary'

  // whole is undefined while it loads.
  let { whole, load }: { whole?: Capacity; load?: Load } = $props()

  const t = texts.gauges
  const backupsEvery = 5_000 // ms at least between two reads
  const backups = followStatus(() => '*', backupsEvery)
  const coverage = $derived(backups.status && coverageOf(backups.status.vms ?? []))
  const serving = $derived(whole?.nodes.filter(({ node }) => serves(node)).length ?? 0)
  const partial = $derived(load && load.nodes.size < serving ? t.measured(load.nodes.size, serving) : undefined)
  const shareOf = (used?: number, all?: number): number | undefined => (used !== undefined && all ? used / all : undefined)
  const sizes = (used: number, all: number): string => texts.of(bytes(used), bytes(all))
</script>

<div class="gauges">
  <Gauge
    label={t.cpu}
    href="/nodes"
    share={shareOf(load?.cpu, 100)}
    text={whole ? t.cpus((load ?? whole).cpus) : t.loading}
    note={partial ?? (whole && t.vcpus(whole.cpusUsed))}
  />
  <Gauge
    label={t.memory}
    href="/nodes"
    share={shareOf(load?.memory, load?.memoryTotal)}
    text={load ? sizes(load.memory, load.memoryTotal) : whole && unreachable.outage ? t.unknown : t.loading}
    note={partial ?? (whole && t.allocated(bytes(whole.memoryUsed)))}
  />
  <Gauge
    label={t.storage}
    href="/storage"
    share={shareOf(whole?.storageUsed, whole?.storage)}
    text={whole ? sizes(whole.storageUsed, whole.storage) : t.loading}
    note={whole && (unreachable.outage ? t.lastKnown : t.free(bytes(whole.storage - whole.storageUsed)))}
  />
  {#if coverage?.all}
    <Gauge
      label={t.backups}
      href="/backups"
      share={Math.floor((100 * coverage.covered) / coverage.all) / 100}
      tone={coverage.tone}
      text={texts.of(number(coverage.covered), texts.vms(coverage.all))}
      note={coverage.worst ? t.uncovered(coverage.worst.count, coverage.worst.state) : t.allCovered}
    />
  {:else}
    <Gauge label={t.backups} href="/backups" text={coverage ? t.noDisks : backups.problem ? t.unknown : t.loading} />
  {/if}
</div>

<style>
  .gauges {
    display: grid;
    grid-template-columns: repeat(4, minmax(0, 1fr));
    gap: var(--space-4);
  }
  @media (max-width: 1100px) {
    .gauges {
      grid-template-columns: repeat(2, minmax(0, 1fr));
      gap: var(--space-3);
    }
  }
</style>
