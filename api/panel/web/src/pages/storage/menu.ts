import { createHref, editHref } from '../../form/href'
import type { MenuItem } from '../../frame/contextmenu.svelte'
import { route } from '../../route.svelte'
import { refusal } from '../../session/can.svelte'
import areas from '../../texts/en/areas'

export function poolMenu(pool: string): MenuItem[] {
  const visit = (href: string) => () => route.go(href)
  return [
    { title: areas.storage.createVolume, icon: 'plus', refusal: () => refusal('create', 'volume'), run: visit(createHref('volume', { pool })) },
    { title: areas.vms.edit, icon: 'edit', refusal: () => refusal('update', 'pool', '', pool), run: visit(editHref('pool', pool)) },
  ]
}
