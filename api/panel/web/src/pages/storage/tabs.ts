import copies from '../../texts/en/copies'
import disks from '../../texts/en/hostdisks'
import t from '../../texts/en/storage'

export function storageTabs(pools: number, volumes: number): { id: string; title: string; count?: number }[] {
  return [
    { id: '', title: t.pools, count: pools || undefined },
    { id: 'volumes', title: t.volumes, count: volumes },
    { id: 'disks', title: disks.tab },
    { id: 'unowned', title: copies.unowned },
  ]
}
