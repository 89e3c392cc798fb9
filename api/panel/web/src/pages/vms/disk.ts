import type { Objects } from '../../api/client'
import { parseBytes } from '../../format'

type Disk = NonNullable<Objects['VM']['disks']>[number]

/** diskOf is the disk that the dialog describes: a volume that is there, or one to be made. */
export function diskOf(chosen: Record<string, unknown>): Disk {
  const name = String(chosen.name)
  if (chosen.volume) return { name, volume: String(chosen.volume) }
  const size = String(chosen.size)
  // What is no size goes out as it is: the API says what it takes.
  return { name, size_bytes: parseBytes(size) ?? (size as unknown as number), pool: chosen.pool === 'local' ? undefined : String(chosen.pool) }
}

/** nextName is the first of data, data2, data3 that no device in the list has. */
export function nextName(disks: readonly { name: string }[], stem = 'data'): string {
  for (let n = 1; ; n++) {
    const name = n === 1 ? stem : `${stem}${n}`
    if (!disks.some((disk) => disk.name === name)) return name
  }
}
