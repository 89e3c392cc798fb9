import type { Act, Choice, Chosen } from '../../act/act.svelte'
import type { Objects } from '../../api/client'
import { bytes } from '../../format'
import t from '../../texts/en/hostdisks'
import storage from '../../texts/en/storage'

type Disk = Objects['HostDisk']

/** setUpPool creates a pool with one of the drivers, or gives the node to one of the pools. */
export function setUpPool(node: string, disks: Disk[], to: { name: string; drivers: string[] } | { pools: string[] }): Act {
  const adding = 'pools' in to
  const options = disks.map((d) => ({ value: d.serial ?? '', label: [d.name, d.model, bytes(d.size_bytes), d.serial].filter(Boolean).join(', ') }))
  const choices: Choice[] = [
    adding
      ? { name: 'pool', label: t.pool, value: to.pools[0], options: to.pools.map((value) => ({ value })) }
      : { name: 'pool', label: t.name, value: to.name },
    { name: 'serials', label: t.disks, hint: t.disksHint, value: options.slice(0, 2).map(({ value }) => value), options },
  ]
  if (!adding && to.drivers.length > 1) {
    const drivers = to.drivers.map((value) => ({ value, label: storage.pool.drivers[value] }))
    choices.push({ name: 'driver', label: t.driver, value: to.drivers[0], options: drivers })
  }
  const flags = ({ serials, driver }: Chosen): string[] => [
    ...(serials as string[]).flatMap((serial) => ['--disk', serial]),
    ...(driver ? ['--driver', String(driver)] : []),
  ]
  return {
    title: adding ? t.addTitle(node) : t.createTitle(node),
    verb: adding ? t.add : t.create,
    done: t.done,
    choices,
    steps: [{ name: node, change: (body) => ({ method: 'POST', path: `/v1/nodes/${node}/disks/setup-pool`, body }) }],
    command: (_, chosen) => ['pool', 'setup', String(chosen.pool), '--node', node, ...flags(chosen)],
  }
}

export function wipeDisk(node: string, { name, serial = '' }: Disk): Act {
  return {
    title: t.wipeTitle(name, node),
    about: t.wipeAbout,
    verb: t.wipe,
    done: t.wiped,
    danger: true,
    confirm: serial,
    steps: [{ name, change: { method: 'POST', path: `/v1/nodes/${node}/disks/wipe`, body: { serial } } }],
    command: () => ['node', 'wipe-disk', node, serial],
  }
}
