<script lang="ts">
  import { type Objects, type Problem, api, problemOf } from '$/api/client'
  import { bytes, number } from '$/format'
  import Card from '$/parts/Card.svelte'
  import Meter from '$/parts/Meter.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import t from '$/texts/en/tenants'
  import { amount } from './tenant'

  // What a tenant has of what it may have, and what that costs.
  let { name, title = t.usage, below = false }: { name: string; title?: string; below?: boolean } = $props()

  let usage = $state.raw<Objects['TenantUsage'] | undefined>()
  let problem = $state.raw<Problem | undefined>()
  let attempt = $state(0)

  // The API answers once something has changed.
  async function watch(tenant: string, stop: AbortSignal): Promise<void> {
    let index: number | undefined
    try {
      while (!stop.aborted) {
        const answer = await api.GET('/v1/usage', { params: { query: { tenant, index, wait: index ? '5m' : undefined } }, signal: stop })
        usage = answer.data
        problem = undefined
        index = Number(answer.response.headers.get('X-Debvisor-Index')) || undefined
        if (!index) return
      }
    } catch (cause) {
      if (!stop.aborted) problem = problemOf(cause)
    }
  }

  $effect(() => {
    void attempt
    const stop = new AbortController()
    usage = undefined
    void watch(name, stop.signal)
    return () => stop.abort()
  })

  const used = (resource: string): number => (usage?.total as Record<string, number> | undefined)?.[resource] ?? 0
  const bound = (resource: string): number | undefined => (usage?.quota as Record<string, number | null> | undefined)?.[resource] ?? undefined
</script>

<Card {title}>
  {#if problem}<ProblemView {problem} retry={() => attempt++} />{/if}
  {#if usage}
    {#if usage.suspension}<p class="suspended" role="status">{t.suspension(usage.suspension.reason)}</p>{/if}
    <div class="meters">
      {#each Object.entries(t.resources) as [resource, label] (resource)}
        {const most = $derived(bound(resource))}
        {#if most !== undefined}
          <Meter {label} used={most ? used(resource) : used(resource) ? 1 : 0} whole={most || 1} text="{amount(resource, used(resource))} / {amount(resource, most)}" />
        {:else}
          <div class="plain"><span>{label}</span><span class="number soft">{amount(resource, used(resource))}, {t.unbounded}</span></div>
        {/if}
      {/each}
      {#each usage.quota?.pools ?? [] as { name: pool, disk_bytes: most } (pool)}
        {const taken = $derived(Object.values(usage.pools?.[pool] ?? {}).reduce((sum, n) => sum + n, 0))}
        <Meter label={t.pool(pool)} used={taken} whole={most || 1} text="{bytes(taken)} / {bytes(most)}" />
      {/each}
    </div>
    {#if used('disk_bytes') > usage.disk.volume_bytes}
      <p class="soft">{t.diskParts(bytes(usage.disk.image_bytes), bytes(usage.disk.snapshot_bytes), bytes(usage.disk.trash_bytes))}</p>
    {/if}
    {#each Object.entries(usage.ceiling ?? {}) as [rate, most] (rate)}
      <div class="plain"><span>{t.ceilings[rate]}</span><span class="number soft">{t.atMost(rate.includes('bytes') ? bytes(most) : number(most))}</span></div>
    {/each}
    {#if usage.cost}
      <p><span class="number">{usage.cost.month} {usage.cost.currency}</span> <span class="soft">{t.month}</span></p>
      <p class="soft">{t.costHint(usage.cost.tenant)}</p>
    {/if}
    {#if below}<p class="soft">{t.withBelow}</p>{/if}
  {/if}
</Card>

<style>
  .meters {
    display: grid;
    gap: var(--space-3);
    margin-bottom: var(--space-3);
  }
  .suspended {
    margin-bottom: var(--space-3);
    font-weight: 600;
    overflow-wrap: anywhere;
  }
  .plain {
    display: flex;
    flex-wrap: wrap;
    justify-content: space-between;
    gap: 0 var(--space-3);
  }
</style>
