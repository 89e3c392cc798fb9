<script lang="ts">
  import { act } from '$/act/act.svelte'
  import EditButton from '$/form/EditButton.svelte'
  import { bytes, duration } from '$/format'
  import { verdicts } from '$/live/conditions.svelte'
  import { follow } from '$/live/store.svelte'
  import Ref from '$/pages/Ref.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import Meter from '$/parts/Meter.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import Past from '$/parts/Past.svelte'
  import State from '$/parts/State.svelte'
  import { route } from '$/route.svelte'
  import { refusal } from '$/session/can.svelte'
  import encryptionTexts from '$/texts/en/encryption'
  import t from '$/texts/en/storage'
  import trashTexts from '$/texts/en/trash'
  import LockTest from './LockTest.svelte'
  import Mounts from './Mounts.svelte'
  import PoolGraph from './PoolGraph.svelte'
  import VolumeTable from './VolumeTable.svelte'
  import { encryptionText } from './encryption'
  import { cephOf, spaceOf, withCeph, worryOf } from './space'

  let { name, tab = '' }: { name: string; tab?: string } = $props()

  const pools = follow('pool')
  const nodes = follow('node')
  const volumes = follow('volume')
  const pool = $derived(pools.get(name))
  const conditionsOf = verdicts('pool', () => pool)
  const ceph = $derived(cephOf(conditionsOf({ name })))
  const space = $derived(pool && withCeph(spaceOf(pool, nodes.items), ceph))
  const inside = $derived(volumes.items.filter((volume) => volume.pool === name))
  const replicas = follow('replica')
  const trashed = $derived(replicas.items.reduce((sum, one) => sum + (one.trashed && one.pool === name ? (one.used_bytes ?? 0) : 0), 0))
  const p = t.pool
  let testing = $state(false)
  const mount = $derived(space?.nodes.find((one) => one.status.mount)?.status.mount)
  const encryption = $derived.by(() => {
    if (pool?.declared_encrypted) return encryptionText('declared')
    const reports = space?.nodes ?? []
    if (new Set(reports.map((one) => one.status.encryption)).size <= 1) return encryptionText(reports[0]?.status.encryption)
    return reports.map((one) => `${one.node}: ${encryptionText(one.status.encryption)}`).join(', ')
  })

  function remove(): void {
    if (!pool) return
    act({
      title: p.deleteTitle(name),
      verb: t.delete,
      done: t.deleted,
      danger: true,
      confirm: name,
      steps: [{ name, change: { method: 'DELETE', path: `/v1/pools/${name}`, ifMatch: `"${pool.modified}"` }, undo: { kind: 'pool', name } }],
      command: () => ['pool', 'delete', name],
      then: () => route.go('/storage'),
    })
  }
</script>

{#snippet members()}{#each pool?.nodes ?? [] as node, i (node)}{i ? ', ' : ''}<Ref kind="node" key={node} />{:else}{p.all}{/each}{/snippet}

<ObjectPage
  kind="pool"
  {name}
  {tab}
  above={{ title: t.title, href: '/storage' }}
  object={pool && space && { pool, space }}
  list={pools}
  fill={tab === 'volumes'}
  tabs={[{ id: 'volumes', title: t.tabs.volumes, count: inside.length }]}
>
  {#snippet state({ space })}<State tone={space.tone} text={space.worry || (space.nodes.length ? p.usable : p.waits)} />{/snippet}
  {#snippet actions()}
    {#if mount}
      <Button icon="check" reason={refusal('update', 'pool', '', name)} onclick={() => (testing = true)}>{t.lockTest.title}</Button>
    {/if}
    <EditButton kind="pool" object={{ name }} />
    <Button icon="delete" reason={refusal('delete', 'pool', '', name)} onclick={remove}>{t.delete}</Button>
  {/snippet}
  {#snippet children({ pool, space })}
    {#if tab === 'volumes'}
      <VolumeTable name="pool-volumes" volumes={inside} loaded={volumes.loaded} none={t.volume.nonePool} />
    {:else}
      <div class="sides">
        <Card title={p.perNode}>
          <div class="meters">
            {#if space.nodes.length > 1 && !pool.shared && !pool.san}<Meter label={p.full} used={space.total - space.free} whole={space.total} text={p.of(bytes(space.total - space.free), bytes(space.total))} />{/if}
            {#each space.nodes as one (one.node)}
              {const total = $derived(one.status.total_bytes ?? 0)}
              {const used = $derived(total - (one.status.free_bytes ?? 0))}
              <div>
                <Meter label={one.node} {used} whole={total} text={p.of(bytes(used), bytes(total))} />
                {#if worryOf(one.status)}<p class="worry"><State tone={one.status.reason ? 'bad' : 'warn'} text={worryOf(one.status)} long /></p>{/if}
              </div>
            {:else}
              <p class="soft">{p.waits}</p>
            {/each}
          </div>
        </Card>
        <Card>
          <Facts
            facts={[
              { name: p.driver, value: p.drivers[pool.driver] ?? pool.driver },
              { name: p.path, value: pool.path, hidden: !pool.path },
              { name: p.monitors, value: pool.rbd?.monitors?.join(', '), hidden: !pool.rbd },
              { name: p.cephPool, value: pool.rbd?.ceph_pool, hidden: !pool.rbd },
              { name: p.cephHealth, value: ceph?.reason, hidden: !ceph },
              { name: p.group, value: (pool.lvm ?? pool.san)?.volume_group, hidden: !pool.lvm && !pool.san },
              { name: p.thin, value: pool.lvm?.thin_pool, hidden: !pool.lvm },
              { name: p.dataset, value: pool.zfs?.dataset, hidden: !pool.zfs },
              { name: p.nodes, show: members },
              { name: p.shared, value: '✓', hidden: !pool.shared && !pool.san },
              { name: p.lockTimeout, value: mount?.lock_timeout_ns ? duration(mount.lock_timeout_ns / 1e9) : p.unknown, hidden: !mount },
              { name: p.revokeLocks, value: '✓', hidden: !pool.revoke_locks },
              { name: encryptionTexts.title, value: encryption },
              { name: p.reserve, value: bytes(pool.reserve_bytes), hidden: !pool.reserve_bytes },
              { name: trashTexts.title, value: bytes(trashed), hidden: !trashed },
              { name: p.overcommit, value: pool.overcommit, hidden: !pool.overcommit },
              { name: t.labels, value: Object.entries(pool.labels ?? {}).map((pair) => pair.join('=')).join(', '), hidden: !pool.labels },
            ]}
          />
        </Card>
      </div>
      {#if pool.nfs}<Mounts path="/v1/pools/{name}" source={pool.nfs} />{/if}
      <Past kind="pool" {name}><PoolGraph {name} /></Past>
    {/if}
  {/snippet}
</ObjectPage>
{#if testing}<LockTest pool={name} close={() => (testing = false)} />{/if}

<style>
  .sides {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(100%, 400px), 1fr));
    align-items: start;
    gap: var(--space-4);
  }
  .meters {
    display: grid;
    gap: var(--space-4);
  }
  .worry {
    margin-top: 4px;
  }
</style>
