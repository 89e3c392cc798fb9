<script lang="ts">
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Icon from '$/parts/Icon.svelte'
  import Menu from '$/parts/Menu.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import State from '$/parts/State.svelte'
  import { route } from '$/route.svelte'
  import { can } from '$/session/can.svelte'
  import t, { one } from '$/texts/en/vms'
  import VMConsole from './VMConsole.svelte'
  import VMDisks from './VMDisks.svelte'
  import VMNetworks from './VMNetworks.svelte'
  import VMOverview from './VMOverview.svelte'
  import VMBackups from '../backups/VMBackups.svelte'
  import VMSnapshots from './VMSnapshots.svelte'
  import trashTexts from '$/texts/en/trash'
  import { toggleProtection } from '../trash/trash'
  import { cloneVM, deleteVMs, migrateVM, renameVM, restartVMs, startVMs, stopVMs } from './actions'
  import { stateOf, toneOf } from './guest'

  let { tenant, name, tab = '' }: { tenant: string; name: string; tab?: string } = $props()

  const vms = follow('vm')
  const instances = follow('instance')
  const nodes = follow('node')
  const snapshots = follow('snapshot')
  const vm = $derived(vms.get(`${tenant}/${name}`))
  const guest = $derived(vm && { vm, instance: instances.get(vm.id ?? '') })
  const base = $derived(`/vms/${tenant}/${name}`)
  const taken = $derived(snapshots.items.filter((snapshot) => snapshot.vm_id === vm?.id).length)
  const others = $derived(nodes.items.map((node) => node.name).filter((node) => node !== guest?.instance?.owner))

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
  list={vms}
  why
  fill={tab === 'console'}
  tabs={[
    { id: 'console', title: one.tabs.console },
    { id: 'disks', title: one.tabs.disks, count: vm?.disks?.length },
    { id: 'networks', title: one.tabs.networks, count: vm?.nics?.length },
    { id: 'snapshots', title: one.tabs.snapshots, count: taken },
    { id: 'backups', title: one.tabs.backups },
  ]}
>
  {#snippet state(guest)}<State tone={toneOf(guest)} text={t.states[stateOf(guest)] ?? stateOf(guest)} title={guest.instance?.reason} />{/snippet}
  {#snippet actions(guest)}
    {#if guest.vm.power === 'off'}
      <Button icon="play" look="primary" reason={reason('start')} onclick={() => startVMs([guest.vm])}>{t.start}</Button>
    {:else}
      <Button icon="stop" reason={reason('stop')} onclick={() => stopVMs([guest.vm])}>{t.stop}</Button>
      <Button icon="restart" reason={reason('restart')} onclick={() => restartVMs([guest.vm])}>{t.restart}</Button>
    {/if}
    <Button icon="move" reason={['running', 'stopped'].includes(stateOf(guest)) ? reason('migrate') : one.migrateOff} onclick={() => migrateVM(guest.vm, others)}>{one.migrate}</Button>
    <Button icon="edit" href="{base}/edit" reason={reason('update')}>{one.edit}</Button>
    <Menu label={t.more} icon="more" look="plain" end>
      {#snippet children(close)}
        <button
          class="item"
          onclick={() => {
            close()
            cloneVM(guest.vm)
          }}><Icon name="copy" />{one.clone}</button
        >
        <button
          class="item"
          onclick={() => {
            close()
            const home = `/vms/${guest.vm.tenant}`
            renameVM(guest.vm, (to) => route.go(`${home}/${to}`))
          }}><Icon name="edit" />{one.rename}</button
        >
        <button
          class="item"
          onclick={() => {
            close()
            toggleProtection('vm', guest.vm)
          }}><Icon name="secret" />{guest.vm.protected ? trashTexts.unprotect : trashTexts.protect}</button
        >
        <button
          class="item danger"
          onclick={() => {
            close()
            deleteVMs([guest.vm], () => route.go('/vms'))
          }}><Icon name="delete" />{t.delete}</button
        >
      {/snippet}
    </Menu>
  {/snippet}

  {#snippet children(guest)}
    {#if tab === ''}<VMOverview {guest} />
    {:else if tab === 'console'}<VMConsole {guest} />
    {:else if tab === 'disks'}<VMDisks vm={guest.vm} />
    {:else if tab === 'networks'}<VMNetworks {guest} />
    {:else if tab === 'snapshots'}<VMSnapshots vm={guest.vm} />
    {:else if tab === 'backups'}<VMBackups vm={guest.vm} />{/if}
  {/snippet}
</ObjectPage>
