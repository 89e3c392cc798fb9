<script lang="ts">
  import { addressOf } from '$/api/client'
  import { follow } from '$/live/store.svelte'
  import Card from '$/parts/Card.svelte'
  import Rows from '$/parts/Rows.svelte'
  import State from '$/parts/State.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/recovery'
  import { type Failover, clock, look, took } from './recovery.svelte'

  let { run }: { run: Failover } = $props()

  const [time, failovers, regions] = [clock(), follow('failover'), follow('region')]
  // Only the region that ran the tests has screenshots, and only those of the last one.
  const replaced = $derived(failovers.items.some((other) => other.tenant === run.tenant && other.plan === run.plan && other.screens && other.created! > run.created!))
  const screens = $derived(replaced || refusal('console', 'vm', run.tenant) ? [] : (run.screens ?? []))
  const elsewhere = $derived(regions.items.some((region) => region.cluster_id === run.to_id))
  const source = (vm: string): string =>
    addressOf({ method: 'POST', path: `/v1/recovery_plans/${run.plan}/screenshot`, query: { tenant: run.tenant ?? 'default', vm } })
</script>

<Card title="{t.modes[run.retry ? 'retry' : run.mode]}: {t.fromTo(run.from, run.to)}">
  {#snippet more()}<State {...look(run.state)} />{/snippet}
  <Rows
    heads={[t.step, t.duration, t.details]}
    rows={(run.steps ?? []).map((step) => [
      { text: step.name },
      { text: took((step.ended_at ? Date.parse(step.ended_at) : time.now) - Date.parse(step.began_at)) },
      { text: step.detail ?? (step.ended_at ? '' : look('running').text) },
    ])}
    empty=""
  />
  {#if run.error}<p class="error">{run.error}</p>{/if}
  {#each run.waiting ?? [] as vm}<p>{t.notStarted(vm.name, vm.reason)}</p>{/each}
  {#each run.notes ?? [] as note (note)}<p class="soft">{note}</p>{/each}
  {#if screens.length && elsewhere}
    <p class="soft">{t.screensThere(run.to)}</p>
  {:else if regions.loaded}
    {#key run.id}
      {#each screens as vm (vm)}<figure><img src={source(vm)} alt={t.screenshot(vm)} /><figcaption>{vm}</figcaption></figure>{/each}
    {/key}
  {/if}
</Card>

<style>
  p,
  figure {
    margin: var(--space-3) var(--space-3) 0 0;
  }
  figure {
    display: inline-block;
    max-width: min(100%, 320px);
  }
  img {
    width: 100%;
    border-radius: var(--radius);
  }
  .error {
    color: var(--bad);
  }
</style>
