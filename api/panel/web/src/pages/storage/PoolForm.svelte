<script lang="ts">
  import ObjectForm from '$/act/ObjectForm.svelte'
  import { flags } from '$/act/flags'
  import { type Draft, type Input, sizeOf } from '$/parts/form'
  import { follow } from '$/live/store.svelte'
  import t from '$/texts/en/storage'

  let { name }: { name?: string } = $props() // of a pool to change; without, one is made

  const pools = follow('pool')
  const before = $derived(name ? pools.get(name) : undefined)
  const p = t.pool
  const of = (driver: string) => (draft: Draft) => draft.driver === driver

  const inputs: Input[] = [
    { field: 'name', label: t.name, required: true },
    { field: 'driver', label: p.driver, value: 'dir', type: 'choice', options: Object.entries(p.drivers).map(([value, label]) => ({ value, label })) },
    { field: 'path', label: p.path, hint: p.pathHint, shown: of('dir') },
    { field: 'rbd.monitors', label: p.monitors, hint: p.monitorsHint, type: 'list', required: true, shown: of('rbd') },
    { field: 'rbd.ceph_pool', label: p.cephPool, required: true, shown: of('rbd') },
    { field: 'rbd.namespace', label: p.namespace, shown: of('rbd') },
    { field: 'rbd.user', label: p.user, shown: of('rbd') },
    { field: 'rbd.keyring', label: p.keyring, hint: p.keyringHint, shown: of('rbd') },
    { field: 'lvm.volume_group', label: p.group, required: true, shown: of('lvm-thin') },
    { field: 'lvm.thin_pool', label: p.thin, required: true, shown: of('lvm-thin') },
    { field: 'zfs.dataset', label: p.dataset, hint: p.datasetHint, required: true, shown: of('zfs') },
    { field: 'nodes', label: p.nodes, hint: p.nodesHint, type: 'list' },
    { field: 'reserve_bytes', label: p.reserve, hint: p.reserveHint, type: 'size' },
    { field: 'overcommit', label: p.overcommit, hint: p.overcommitHint, type: 'number' },
    { field: 'shared', label: p.shared, hint: p.sharedHint, type: 'check', shown: of('dir') },
    { field: 'device', label: p.device, hint: p.deviceHint, shown: (draft) => draft.driver === 'dir' && !!draft.shared },
    { field: 'labels', label: t.labels, hint: t.labelsHint, type: 'labels' },
  ]

  function command(pool: Record<string, any>): string[] {
    const { rbd = {}, lvm = {}, zfs = {} } = pool
    return [
      'pool',
      'create',
      pool.name,
      ...flags({
        driver: pool.driver === 'dir' ? '' : pool.driver,
        path: pool.path,
        shared: pool.shared,
        device: pool.device,
        monitor: rbd.monitors,
        'ceph-pool': rbd.ceph_pool,
        namespace: rbd.namespace,
        user: rbd.user,
        keyring: rbd.keyring,
        'volume-group': lvm.volume_group,
        'thin-pool': lvm.thin_pool,
        dataset: zfs.dataset,
        node: pool.nodes,
        reserve: pool.reserve_bytes && sizeOf(pool.reserve_bytes).replace(' ', ''),
        overcommit: pool.overcommit,
        label: Object.entries(pool.labels ?? {}).map((pair) => pair.join('=')),
      }),
    ]
  }
</script>

{#if !name}
  <ObjectForm kind="pool" title={p.create} above={{ title: t.title, href: '/storage' }} {inputs} {command} href={(made) => `/pools/${made}`} />
{:else if before}
  <ObjectForm kind="pool" title={p.edit(name)} above={{ title: name, href: `/pools/${name}` }} {inputs} fixed={['driver', 'path', 'shared']} {before} href={(made) => `/pools/${made}`} />
{/if}
