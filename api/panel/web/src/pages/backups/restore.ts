import type { Objects } from '../../api/client'

/** Started is a restore that the cluster has accepted. */
export interface Started {
  index: number
  volumes: string[]
  notes: string[]
}

export interface VolumeProgress {
  name: string
  state: 'unknown' | 'restoring' | 'ready' | 'failed'
  reason?: string
  salvaged?: boolean
}

/** restoreInPlace is the URL of the flow. */
export function restoreInPlace({ name, tenant = 'default' }: { name: string; tenant?: string }, backup?: string): string {
  return `/restore?${new URLSearchParams({ tenant, vm: name, ...(backup ? { backup } : {}) })}`
}

/** progressOf ignores volumes that the restore did not create: the replaced ones had the same names, and were ready. */
export function progressOf(
  started: Started,
  volumeOf: (name: string) => Objects['Volume'] | undefined,
  replicas: readonly Objects['Replica'][],
): VolumeProgress[] {
  return started.volumes.map((name) => {
    const volume = volumeOf(name)
    if (volume?.created !== started.index) return { name, state: 'unknown' }
    const copies = replicas.filter((replica) => replica.of_id === volume.id)
    const ready = copies.find((replica) => replica.state === 'ready')
    if (ready) return { name, state: 'ready', reason: ready.reason, salvaged: !!ready.salvage }
    const failed = copies.find((replica) => replica.state === 'failed' || replica.state === 'lost')
    return { name, state: failed ? 'failed' : 'restoring', reason: (failed ?? copies[0])?.reason }
  })
}
