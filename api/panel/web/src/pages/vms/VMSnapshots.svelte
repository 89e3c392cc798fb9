<script lang="ts">
  import type { Objects } from '$/api/client'
  import { polled } from '$/live/polled.svelte'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import State from '$/parts/State.svelte'
  import Time from '$/parts/Time.svelte'
  import { snapshots as words } from '$/texts/en/vms'
  import { branches } from './tree'
  import { deleteSnapshot, revertSnapshot, takeSnapshot } from './snapshot'

  let { vm }: { vm: Objects['VM'] } = $props()

  const all = follow('snapshot')
  const stored = $derived(all.items.filter((snapshot) => snapshot.vm_id === vm.id))
  // The VM's own list knows what prevents a rollback.
  const judged = polled<{ items: Objects['Snapshot'][] }>(() => `/v1/vms/${vm.name}/snapshots?tenant=${vm.tenant ?? 'default'}`, () => [vm.modified, stored])
  const current = (snapshot: Objects['Snapshot']) => judged.now?.items.find((one) => one.id === snapshot.id && one.modified === snapshot.modified) ?? snapshot
  const own = (snapshot: Objects['Snapshot']): string => snapshot.name.slice(snapshot.name.indexOf('.') + 1)
  const tree = $derived(
    branches(
      stored.map(current).sort((a, b) => (a.created ?? 0) - (b.created ?? 0)),
      own,
      (snapshot) => snapshot.parent,
    ),
  )
</script>

<Card>
  <div class="head">
    {#if !tree.length && all.loaded}<p class="soft">{words.none}</p>{/if}
    <Button icon="snapshot" onclick={() => takeSnapshot(vm)}>{words.take}</Button>
  </div>
  <ul>
    {#each tree as { item, depth } (item.name)}
      <li style:padding-left="{depth * 24}px">
        {#if depth}<i></i>{/if}
        <strong>{own(item)}</strong>
        {#if item.state !== 'ready'}<State tone={item.state === 'failed' ? 'bad' : 'busy'} text={words.states[item.state ?? ''] ?? item.state} title={item.reason} />{/if}
        {#if item.current}<span class="now">{words.now}</span>{/if}
        {#if item.held}<span class="now">{words.held}</span>{/if}
        <span class="soft"><Time at={item.taken_at ?? item.created_at} />{#if item.memory}, {words.withMemory}{/if}</span>
        {#if item.expires && !item.held}<span class="soft">{words.expires} <Time at={item.expires} /></span>{/if}
        {#if item.state === 'ready' && item.reason}<span class="soft">{item.reason}</span>{/if}
        <span class="space"></span>
        <Button look="quiet" icon="history" reason={item.state === 'ready' ? undefined : words.notReady} onclick={() => revertSnapshot(vm, own(item))}>{words.revert}</Button>
        <Button look="quiet" icon="delete" label="{words.delete} {own(item)}" reason={item.held ? words.heldReason : undefined} onclick={() => deleteSnapshot(vm, own(item))} />
        {#if item.description}<p class="description">{item.description}</p>{/if}
      </li>
    {/each}
  </ul>
</Card>

<style>
  .head {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: var(--space-4);
    margin-bottom: var(--space-3);
  }
  li {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: var(--space-1) var(--space-3);
    min-height: 40px;
    padding: var(--space-1) 0;
    border-top: 1px solid var(--line);
  }
  i {
    width: 10px;
    height: 12px;
    margin: -10px -4px 0 0;
    border: 1px solid var(--line-strong);
    border-width: 0 0 1px 1px;
    border-radius: 0 0 0 4px;
  }
  .now {
    padding: 0 6px;
    border-radius: 4px;
    background: var(--chosen);
    font-size: var(--type-small);
  }
  .description {
    flex-basis: 100%;
    overflow-wrap: anywhere;
    white-space: pre-line;
  }
  .space {
    flex: 1;
  }
</style>
