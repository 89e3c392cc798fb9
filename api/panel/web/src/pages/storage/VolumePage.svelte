<script lang="ts">
  import EditButton from '$/form/EditButton.svelte'
  import { bytes } from '$/format'
  import { unreachable } from '$/frame/unreachable.svelte'
  import { follow } from '$/live/store.svelte'
  import Ref from '$/pages/Ref.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import State from '$/parts/State.svelte'
  import { route } from '$/route.svelte'
  import { refusal } from '$/session/can.svelte'
  import standbyTexts from '$/texts/en/standby'
  import t from '$/texts/en/storage'
  import trashTexts from '$/texts/en/trash'
  import { toggleProtection } from '../trash/trash'
  import Salvage from './Salvage.svelte'
  import { defaultFirst, usableStorage } from './usable.svelte'
  import { Copies, attachVolume, cloneVolume, deleteVolumes, growVolume, moveVolume } from './volume'

  let { tenant, name, tab = '' }: { tenant: string; name: string; tab?: string } = $props()

  const volumes = follow('volume')
  const vms = follow('vm')
  const usable = usableStorage(() => tenant)
  const replicas = follow('replica')
  const snapshots = follow('snapshot')
  const volume = $derived(volumes.get(`${tenant}/${name}`))
  const copies = $derived(new Copies(vms.items, replicas.items))
  const places = $derived(volume ? copies.of(volume) : [])
  const size = $derived(volume && copies.sizeOf(volume))
  const vm = $derived(volume && copies.userOf(volume))
  const takers = $derived(vms.items.filter((one) => one.tenant === tenant))
  const shared = $derived(usable.pools.some((one) => one.name === volume?.pool && one.shared))
  const elsewhere = $derived(defaultFirst(usable.pools).filter((pool) => pool !== volume?.pool))
  const may = (verb: string): string | undefined => refusal(verb, 'volume', tenant, name)
  const v = t.volume
</script>

<ObjectPage kind="volume" {name} {tenant} {tab} above={{ title: t.volumes, href: '/storage/volumes' }} object={volume} list={volumes} why>
  {#snippet actions(volume)}
    {#if !volume.standby_of}
      <Button icon="plus" reason={vm ? v.inUse(vm) : takers.length ? refusal('update', 'vm', tenant) : v.attachNone} onclick={() => attachVolume(volume, takers)}>{v.attach}</Button>
      <Button icon="up" reason={may('update')} onclick={() => growVolume(volume, size ?? 0)}>{v.grow}</Button>
      <Button icon="copy" reason={places.length ? refusal('create', 'volume', tenant) : v.placeNone} onclick={() => cloneVolume(volume)}>{v.copy}</Button>
      <Button icon="move" reason={elsewhere.length ? may('update') : v.moveNone} onclick={() => moveVolume(volume, elsewhere, snapshots.items)}>{v.move}</Button>
      <Button icon="secret" reason={may('update')} onclick={() => toggleProtection('volume', volume)}>
        {volume.protected ? trashTexts.unprotect : trashTexts.protect}
      </Button>
      <EditButton kind="volume" object={volume} />
    {/if}
    <Button icon="delete" reason={volume.protected ? trashTexts.protected : vm ? v.inUse(vm) : may('delete')} onclick={() => deleteVolumes([volume], () => route.go('/storage/volumes'))}>{t.delete}</Button>
  {/snippet}
  {#snippet children(volume)}
    {#snippet pool()}<Ref kind="pool" key={volume.pool} />{/snippet}
    {#snippet user()}{#if vm}<Ref kind="vm" key="{tenant}/{vm}" />{:else}{v.nobody}{/if}{/snippet}
    {#snippet image()}<Ref kind="image" key="{tenant}/{volume.image}" />{/snippet}
    {#snippet source()}<Ref kind="volume" key="{tenant}/{volume.source}" />{/snippet}
    <div class="sides">
      <Card>
        <Facts
          facts={[
            { name: v.size, value: size ? bytes(size) : v.sizeOf },
            { name: v.pool, show: pool },
            { name: v.usedBy, show: user },
            { name: v.image, show: image, hidden: !volume.image },
            { name: v.clone, show: source, hidden: !volume.source },
            { name: v.format, value: volume.format, hidden: !volume.format },
            { name: t.tenant, value: tenant, hidden: tenant === 'default' },
            { name: t.labels, value: Object.entries(volume.labels ?? {}).map((pair) => pair.join('=')).join(', '), hidden: !volume.labels },
          ]}
        />
        {#if volume.standby_of}<p class="soft note">{standbyTexts.reserved}</p>{/if}
        {#if volume.owner_vm}<p class="soft note">{v.made}</p>{/if}
      </Card>
      <Card title={v.place}>
        <ul>
          {#each places as place (place.name)}
            <li>
              {#if shared}{t.pool.shared}{:else if usable.loaded}<Ref kind="node" key={place.node} />{/if}
              {#if unreachable.nodes.has(place.node) && !shared}
                <State tone="idle" text={v.nodeUnreachable} />
              {:else}
                <State tone={place.state === 'ready' ? 'good' : place.state === 'failed' || place.state === 'lost' ? 'bad' : 'busy'} text={v.states[place.state] ?? place.state} />
              {/if}
              <span class="soft number">{place.used_bytes ? `${v.used} ${bytes(place.used_bytes)}` : ''}</span>
              {#if place.reason}<span class="reason soft">{place.reason}</span>{/if}
            </li>
          {:else}
            <li class="soft">{v.placeNone}</li>
          {/each}
        </ul>
      </Card>
      {#each places as place (place.name)}
        {#if place.salvage}<Salvage salvage={place.salvage} />{/if}
      {/each}
    </div>
  {/snippet}
</ObjectPage>

<style>
  .sides {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(100%, 400px), 1fr));
    align-items: start;
    gap: var(--space-4);
  }
  .note {
    margin-top: var(--space-3);
  }
  li {
    display: flex;
    flex-wrap: wrap;
    gap: 0 var(--space-4);
    padding: 5px 0;
  }
  .reason {
    flex-basis: 100%;
    overflow-wrap: anywhere;
  }
</style>
