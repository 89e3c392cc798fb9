<script lang="ts">
  import { bytes } from '$/format'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import Table from '$/parts/Table.svelte'
  import Time from '$/parts/Time.svelte'
  import type { Column } from '$/parts/table'
  import { can } from '$/session/can.svelte'
  import { session } from '$/session/session.svelte'
  import { settings } from '$/settings.svelte'
  import t from '$/texts/en/vms'
  import { deleteVMs, restartVMs, startVMs, stopVMs } from './actions'
  import { type Guest, Guests, stateOf, toneOf } from './guest'

  const vms = follow('vm')
  const instances = follow('instance')
  const guests = new Guests()
  const rows = $derived(guests.join(vms.items, (id) => instances.get(id), settings.tenant))

  const labels = ({ vm }: Guest): string => Object.entries(vm.labels ?? {}).map(([key, value]) => `${key}=${value}`).join(' ')

  const columns: Column<Guest>[] = [
    { id: 'name', title: t.name, value: ({ vm }) => vm.name },
    { id: 'state', title: t.state, value: (guest) => t.states[stateOf(guest)] ?? stateOf(guest), cell: state, width: 130 },
    { id: 'node', title: t.node, value: ({ instance }) => instance?.owner, width: 100, minor: true },
    { id: 'cpus', title: t.cpus, value: ({ vm }) => vm.cpus, width: 60, end: true, minor: true },
    { id: 'memory', title: t.memory, value: ({ vm }) => vm.memory_bytes, cell: memory, width: 100, end: true },
    { id: 'addresses', title: t.addresses, value: ({ instance }) => instance?.addresses?.join(', '), width: 150, minor: true },
    { id: 'labels', title: t.labels, value: labels, roomy: true },
    { id: 'tenant', title: t.tenant, value: ({ vm }) => vm.tenant, width: 120, minor: true, hidden: true },
    { id: 'ha', title: t.ha, value: ({ vm }) => t.has[vm.ha || 'none'], width: 170, minor: true, hidden: true },
    { id: 'since', title: t.since, value: ({ instance }) => instance?.started_at, cell: since, width: 110, roomy: true },
  ]
  const textOf = (guest: Guest): string => `state:${stateOf(guest)} node:${guest.instance?.owner ?? ''} tenant:${guest.vm.tenant} ${guest.vm.description ?? ''}`
  const may = $derived(can('create', 'vm', session.tenant))
  const chosen = (guests: Guest[]) => guests.map(({ vm }) => vm)
</script>

{#snippet state(guest: Guest)}<State tone={toneOf(guest)} text={t.states[stateOf(guest)] ?? stateOf(guest)} title={guest.instance?.reason} />{/snippet}
{#snippet memory({ vm }: Guest)}{bytes(vm.memory_bytes)}{/snippet}
{#snippet since(guest: Guest)}{#if ['running', 'migrating'].includes(stateOf(guest))}<Time at={guest.instance?.started_at} />{/if}{/snippet}

<Page title={t.title} fill>
  {#snippet actions()}<Button icon="plus" look="primary" href="/vms/new" reason={may.allowed ? undefined : may.reason}>{t.create}</Button>{/snippet}
  {#if vms.problem}<ProblemView problem={vms.problem} retry={() => vms.read()} />{/if}
  <Table name="vms" label={t.title} {rows} {columns} {textOf} loaded={vms.loaded} keyOf={({ vm }) => `${vm.tenant}/${vm.name}`} href={({ vm }) => `/vms/${vm.tenant}/${vm.name}`}>
    {#snippet empty()}<p>{t.none}</p><Button icon="plus" href="/vms/new">{t.create}</Button>{/snippet}
    {#snippet bulk(guests, clear)}
      <Button icon="play" onclick={() => startVMs(chosen(guests), clear)}>{t.start}</Button>
      <Button icon="stop" onclick={() => stopVMs(chosen(guests), clear)}>{t.stop}</Button>
      <Button icon="restart" onclick={() => restartVMs(chosen(guests), clear)}>{t.restart}</Button>
      <Button icon="delete" onclick={() => deleteVMs(chosen(guests), clear)}>{t.delete}</Button>
    {/snippet}
  </Table>
</Page>
