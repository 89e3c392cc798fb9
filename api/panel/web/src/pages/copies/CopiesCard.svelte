<script lang="ts">
  import type { Objects } from '$/api/client'
  import { restoreInPlace } from '$/pages/backups/restore'
  import { backUpVMs } from '$/pages/vms/actions'
  import { revertSnapshot, takeSnapshot } from '$/pages/vms/snapshot'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import { refusal } from '$/session/can.svelte'
  import areas from '$/texts/en/areas'
  import backups from '$/texts/en/backups'
  import t from '$/texts/en/copies'
  import { snapshots } from '$/texts/en/vms'
  import Timeline from './Timeline.svelte'
  import { type Copy, adoptDisks, descentOf, hrefOf, isSource, nameOf, placeOf, recover, stateOf, timeOf, titleOf } from './copies'
  import { followCopies, followRetention } from './follow.svelte'

  let { vm }: { vm: Objects['VM'] } = $props()

  const listedMax = 3
  let unfolded = $state(false)

  const { name, tenant = 'default' } = $derived(vm)
  const list = followCopies(() => `/v1/vms/${name}/copies?tenant=${tenant}`)
  const retentionOf = followRetention(() => vm)
  const copies = $derived((list.now?.items ?? []).filter(({ kind }) => kind !== 'disk'))
  const lost = $derived(Boolean(list.now?.lost_disks?.length))
  // While the disks are well, a standby holds nothing to go back to.
  const usable = $derived(copies.filter(({ kind, state }) => state === 'reachable' && (lost || kind !== 'standby')))
  const initial = $derived(usable.find((copy) => !copy.diverged) ?? usable[0])
  const may = (verb: string): string | undefined => refusal(verb, 'vm', tenant, name)
</script>

{#snippet action(copy: Copy)}
  {const unusable = $derived(copy.state === 'reachable' ? undefined : (copy.reason ?? stateOf(copy).text))}
  {#if copy.kind === 'snapshot'}
    <Button reason={unusable ?? may('revert')} onclick={() => revertSnapshot(vm, nameOf(copy))}>{snapshots.revert}</Button>
  {:else if copy.kind === 'backup' && !lost}
    <Button reason={unusable ?? refusal('restore', 'backup', tenant)} href={restoreInPlace(vm, nameOf(copy))}>{areas.backups.restore}</Button>
  {:else if isSource(copy) && (lost || copy.kind !== 'standby')}
    <Button reason={may('revert')} onclick={() => recover(tenant, name, copies, copy.id, !lost)}>{t.timeline.recoverFrom}</Button>
  {/if}
{/snippet}

<Card title={t.title}>
  {#snippet more()}
    {#if copies.some((copy) => copy.kind === 'unknown' && copy.current)}
      <Button look="primary" reason={may('revert')} onclick={() => adoptDisks(tenant, name)}>{t.adoptDisks}</Button>
    {:else if lost}
      <Button look="primary" icon="history" reason={may('revert')} onclick={() => recover(tenant, name, copies)}>{t.recover}</Button>
    {:else}
      <Button look="quiet" icon="snapshot" reason={may('snapshot')} onclick={() => takeSnapshot(vm)}>{snapshots.take}</Button>
      <Button look="quiet" icon="history" reason={may('backup')} onclick={() => backUpVMs([vm])}>{backups.backUp}</Button>
    {/if}
  {/snippet}
  {#if list.problem}
    <ProblemView problem={list.problem} />
  {:else if !copies.length}
    <p class="soft">{list.now ? t.timeline.none : t.timeline.loading}</p>
  {:else}
    {#if lost}<p class="soft">{t.bringBack}</p>{/if}
    <Timeline {copies} {initial} {retentionOf}>
      {#snippet children(selected)}
        <ul>
          {#each unfolded ? selected : selected.slice(0, listedMax) as copy (copy.id)}
            {const href = $derived(hrefOf(copy))}
            <li>
              <div>
                {#if href}<a {href}>{titleOf(copy)}</a>{:else}{titleOf(copy)}{/if}
                <p class="soft">{[timeOf(copy), placeOf(copy), copy.reason].filter(Boolean).join(' · ')}</p>
                <p><span class="soft">{descentOf(copy)}</span> <strong>{retentionOf(copy)}</strong></p>
              </div>
              <State {...stateOf(copy)} />
              {@render action(copy)}
            </li>
          {/each}
        </ul>
        {#if !unfolded && selected.length > listedMax}
          <Button look="quiet" icon="down" onclick={() => (unfolded = true)}>{t.timeline.more(selected.length - listedMax)}</Button>
        {/if}
      {/snippet}
    </Timeline>
  {/if}
</Card>

<style>
  ul {
    border-radius: var(--radius);
    background: var(--sunk);
  }
  li {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: var(--space-1) var(--space-4);
    padding: 6px var(--space-3);
  }
  div {
    flex: 1 1 220px;
    overflow-wrap: anywhere;
  }
  p {
    font-size: var(--type-small);
  }
</style>
