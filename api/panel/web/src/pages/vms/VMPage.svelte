<script lang="ts">
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Menu from '$/parts/Menu.svelte'
  import MenuItems from '$/parts/MenuItems.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import State from '$/parts/State.svelte'
  import { can } from '$/session/can.svelte'
  import areas from '$/texts/en/areas'
  import t, { one } from '$/texts/en/vms'
  import VMConsole from './VMConsole.svelte'
  import VMDisks from './VMDisks.svelte'
  import VMNetworks from './VMNetworks.svelte'
  import VMOverview from './VMOverview.svelte'
  import VMBackups from '../backups/VMBackups.svelte'
  import VMCopies from '../copies/VMCopies.svelte'
  import Vulnerabilities from '../vulnerabilities/Report.svelte'
  import VMSnapshots from './VMSnapshots.svelte'
  import { mainActions, moreActions } from './actions'
  import { stateOf, toneOf } from './guest'
  import { followGuests } from './guests.svelte'
  import { vmMenu } from './menu'
  import { pendingText } from './pending'

  let { tenant, name, tab = '' }: { tenant: string; name: string; tab?: string } = $props()

  const vms = follow('vm')
  const guests = followGuests(() => tenant)
  const snapshots = follow('snapshot')
  const vm = $derived(vms.get(`${tenant}/${name}`))
  const guest = $derived(guests.items.find((one) => one.vm.name === name))
  const base = $derived(`/vms/${tenant}/${name}`)
  const taken = $derived(snapshots.items.filter((snapshot) => snapshot.vm_id === vm?.id).length)

  function reason(verb: string): string | undefined {
    const answer = can(verb, 'vm', tenant, name)
    return answer.allowed ? undefined : answer.reason
  }
</script>

<ObjectPage
  kind="vm"
  {name}
  {tenant}
  {tab}
  above={{ title: t.title, href: '/vms' }}
  object={guest}
  list={{ loaded: guests.loaded, problem: vms.problem }}
  parts={(vm?.disks ?? []).map((disk) => ({ kind: 'volume', tenant, name: disk.volume ?? '' }))}
  why
  fill={tab === 'console'}
  tabs={[
    { id: 'console', title: one.tabs.console },
    { id: 'disks', title: one.tabs.disks, count: vm?.disks?.length },
    { id: 'networks', title: one.tabs.networks, count: vm?.nics?.length },
    { id: 'snapshots', title: one.tabs.snapshots, count: taken },
    { id: 'backups', title: one.tabs.backups },
    { id: 'copies', title: one.tabs.copies },
    { id: 'vulnerabilities', title: areas.vulnerabilities.title },
  ]}
>
  {#snippet state(guest)}<State tone={toneOf(guest)} text={t.states[stateOf(guest)] ?? stateOf(guest)} title={guest.instance?.reason} />{/snippet}
  {#snippet actions(guest)}
    {#each mainActions(guest) as { title, icon, verb, run, reason: unfit } (title)}
      <Button {icon} look={icon === 'play' ? 'primary' : 'plain'} reason={unfit ?? reason(verb)} onclick={run}>{title}</Button>
    {/each}
    <Button icon="edit" href="{base}/edit" reason={reason('update')}>{one.edit}</Button>
    <Menu label={t.more} icon="more" look="plain" row={guest.vm.id}>
      {#snippet children(close)}<MenuItems items={vmMenu(guest, moreActions(guest, true))} {close} />{/snippet}
    </Menu>
  {/snippet}

  {#snippet children(guest)}
    {#if (tab === 'disks' || tab === 'networks') && guest.instance?.pending?.length}
      <State tone="idle" text="{one.pending}: {guest.instance.pending.map(pendingText).join('; ')}" long />
    {/if}
    {#if tab === ''}<VMOverview {guest} />
    {:else if tab === 'console'}<VMConsole {guest} />
    {:else if tab === 'disks'}<VMDisks vm={guest.vm} />
    {:else if tab === 'networks'}<VMNetworks {guest} />
    {:else if tab === 'snapshots'}<VMSnapshots vm={guest.vm} />
    {:else if tab === 'copies'}<VMCopies {tenant} {name} />
    {:else if tab === 'vulnerabilities'}<Vulnerabilities kind="vm" {tenant} {name} />
    {:else if tab === 'backups'}<VMBackups vm={guest.vm} />{/if}
  {/snippet}
</ObjectPage>
