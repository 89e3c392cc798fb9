import type { MenuItem } from '../../frame/contextmenu.svelte'
import { refusal } from '../../session/can.svelte'
import backups from '../../texts/en/backups'
import summary from '../../texts/en/summary'
import t, { one } from '../../texts/en/vms'
import { type Action, backUpVMs, deleteVMs, labelVMs, moveVMs, restartVMs, rowActions, startVMs, stopVMs } from './actions'
import type { Guest } from './guest'

export function vmMenu(guest: Guest, actions: Action[] = rowActions(guest)): MenuItem[] {
  return actions.map(({ title, icon, verb, reason, run }) => ({
    title,
    icon,
    run,
    danger: verb === 'delete',
    refusal: () => reason ?? refusal(verb, 'vm', guest.vm.tenant, guest.vm.name),
  }))
}

/** bulkMenu acts on all selected VMs. The plan reports any VM that the user may not change. */
export function bulkMenu(guests: Guest[], then: () => void): MenuItem[] {
  const vms = guests.map(({ vm }) => vm)
  return [
    { title: t.start, icon: 'play', run: () => startVMs(vms, then) },
    { title: t.stop, icon: 'stop', run: () => stopVMs(vms, then) },
    { title: t.restart, icon: 'restart', run: () => restartVMs(vms, then) },
    { title: one.migrate, icon: 'move', run: () => moveVMs(vms, then) },
    { title: backups.backUp, icon: 'history', run: () => void backUpVMs(vms, then) },
    { title: summary.label.title, icon: 'label', run: () => labelVMs(vms, then) },
    { title: t.delete, icon: 'delete', danger: true, run: () => deleteVMs(vms, then) },
  ]
}
