<script lang="ts">
  import { bytes, moment } from '$/format'
  import { follow } from '$/live/store.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import Past from '$/parts/Past.svelte'
  import State from '$/parts/State.svelte'
  import Time from '$/parts/Time.svelte'
  import { hrefOf } from '$/pages/registry'
  import TaskLines from '$/pages/tasks/TaskLines.svelte'
  import { route } from '$/route.svelte'
  import t, { form, one, settings } from '$/texts/en/vms'
  import Labels from './Labels.svelte'
  import VMGraphs from './VMGraphs.svelte'
  import VMProtection from './VMProtection.svelte'
  import { type Guest, addressesOf, labelsOf } from './guest'
  import { hypervisorText } from './hypervisor'

  let { guest }: { guest: Guest } = $props()

  const vm = $derived(guest.vm)
  const instance = $derived(guest.instance)
  const tasksMax = 6
  const tasks = follow('task')
  const own = $derived(
    tasks.items
      .filter((task) => task.kind === 'vm' && task.object === `${vm.tenant}/${vm.name}`)
      .sort((a, b) => (b.created ?? 0) - (a.created ?? 0))
      .slice(0, tasksMax),
  )
  const labels = $derived(labelsOf(vm))
  const listWith = (label: string): void => route.go(`/vms?${new URLSearchParams({ q: `"${label}"` })}`)
  const firmware = $derived([form.firmwares[vm.firmware === 'uefi' ? 'uefi' : 'bios'], vm.secure_boot === 'on' && one.secureBoot, vm.tpm && one.tpm])
  const devices = $derived(instance?.devices?.map(({ pool, address }) => `${pool} (${address})`) ?? vm.devices ?? [])
</script>

{#snippet node()}
  {@const href = hrefOf('node', instance?.owner ?? '')}
  {#if instance?.owner && href}<a {href}>{instance.owner}</a>{:else}{instance?.owner ?? '–'}{/if}
{/snippet}
{#snippet tags()}{#if labels.length}<Labels {labels} filter={listWith} />{:else}–{/if}{/snippet}
{#snippet since()}<Time at={instance?.started_at} />{/snippet}

{#if instance?.pause || instance?.reason || instance?.migration || instance?.migration_note || instance?.pending?.length || instance?.drift?.length}
  <Card>
    <ul class="notes">
      {#if instance.pause}<li><State tone="warn" text={one.pausedBy(instance.pause.by)} /><Time at={instance.pause.at} /></li>{/if}
      {#if instance.reason}<li><State tone={instance.state === 'failed' ? 'bad' : 'warn'} text={instance.reason} /></li>{/if}
      {#if instance.migration}<li><State tone="busy" text={one.moving(instance.migration.to)} /></li>{/if}
      {#if instance.migration_note}<li><State tone="warn" text={one.moveFailed} /><span class="soft">{instance.migration_note}</span></li>{/if}
      {#if instance.pending?.length}<li><State tone="idle" text={one.pending} /><span class="soft">{instance.pending.join(', ')}</span></li>{/if}
      {#if instance.drift?.length}<li><State tone="warn" text={one.drift} /><span class="soft">{instance.drift.join(', ')}</span></li>{/if}
    </ul>
  </Card>
{/if}

<div class="grid">
  <Card title={one.facts}>
    <Facts
      facts={[
        { name: t.description, value: vm.description, hidden: !vm.description },
        { name: t.cpus, value: vm.cpus_max ? `${vm.cpus} / ${vm.cpus_max}` : vm.cpus },
        { name: t.memory, value: bytes(vm.memory_bytes) },
        { name: one.os, value: settings.values[vm.os || 'linux'] },
        { name: one.firmware, value: firmware.filter(Boolean).join(', ') },
        { name: one.devices, value: devices.join(', '), hidden: !devices.length },
        { name: t.labels, show: tags },
        { name: one.created, value: moment(vm.created_at) },
        { name: one.id, value: vm.id },
      ]}
    />
  </Card>
  <VMProtection {guest} />
  <Card title={one.guest}>
    <Facts
      facts={[
        { name: one.runsOn, show: node },
        { name: one.whyThere, value: instance?.decision?.summary, hidden: !instance?.decision },
        { name: t.since, show: since, hidden: instance?.state !== 'running' },
        { name: t.addresses, value: addressesOf(guest) },
        { name: one.hypervisor, value: hypervisorText(vm), hidden: !vm.hypervisor && !vm.default_hypervisor },
        { name: one.acceleration, value: instance?.simulated ? one.simulated : instance?.acceleration, hidden: !instance },
        { name: one.generation, value: instance?.hardware?.generation_id, hidden: !instance?.hardware?.generation_id },
        { name: one.restarts, value: instance?.restarts, hidden: !instance?.restarts },
      ]}
    />
  </Card>
  <Card title={one.tasks}><TaskLines tasks={own} object={false} empty={one.tasksNone} /></Card>
</div>

<Past kind="vm" name={vm.name} tenant={vm.tenant}>{#if instance?.state === 'running'}<VMGraphs {vm} />{/if}</Past>

<style>
  .grid {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(100%, 380px), 1fr));
    gap: var(--space-4);
  }
  .notes {
    display: grid;
    gap: var(--space-2);
  }
  .notes li {
    display: flex;
    flex-wrap: wrap;
    gap: var(--space-2);
  }
</style>
