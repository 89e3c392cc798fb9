<script lang="ts">
  import { untrack } from 'svelte'
  import { commandOf } from '$/act/call'
  import { tenantFlag } from '$/act/flags'
  import type { Objects } from '$/api/client'
  import { moment } from '$/format'
  import { unreachable } from '$/frame/unreachable.svelte'
  import { figures } from '$/live/figures.svelte'
  import { follow } from '$/live/store.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import Past from '$/parts/Past.svelte'
  import State from '$/parts/State.svelte'
  import Time from '$/parts/Time.svelte'
  import CopiesCard from '$/pages/copies/CopiesCard.svelte'
  import TaskLines from '$/pages/tasks/TaskLines.svelte'
  import { route } from '$/route.svelte'
  import summary from '$/texts/en/summary'
  import t, { one, settings } from '$/texts/en/vms'
  import Labels from './Labels.svelte'
  import VMGraphs from './VMGraphs.svelte'
  import VMHardware from './VMHardware.svelte'
  import VMPreview from './VMPreview.svelte'
  import VMProtection from './VMProtection.svelte'
  import VMUsage from './VMUsage.svelte'
  import { type Guest, labelsOf, stateOf } from './guest'
  import { hypervisorText } from './hypervisor'
  import { pendingText } from './pending'

  let { guest }: { guest: Guest } = $props()

  const vm = $derived(guest.vm)
  const instance = $derived(guest.instance)
  const tasksMax = 6
  const tasks = follow('task', untrack(() => `object=vm/${vm.tenant}/${vm.name}`))
  const own = $derived(
    tasks.items
      .filter((task) => task.kind === 'vm' && task.object === `${vm.tenant}/${vm.name}`)
      .sort((a, b) => (b.created ?? 0) - (a.created ?? 0))
      .slice(0, tasksMax),
  )
  const outage = $derived(unreachable.outage?.guests?.find(({ tenant, name }) => tenant === vm.tenant && name === vm.name))
  const labels = $derived(labelsOf(vm))
  const listWith = (label: string): void => route.go(`/vms?${new URLSearchParams({ q: `"${label}"` })}`)
  const runs = $derived(instance?.state === 'running' && stateOf(guest) !== 'unknown')
  const statsPath = $derived(runs ? `/v1/vms/${vm.name}/stats?tenant=${vm.tenant}&window=30m&step=10s` : undefined)
  const stats = figures<Objects['VMStats']>(() => statsPath)
</script>

{#snippet tags()}{#if labels.length}<Labels {labels} filter={listWith} />{:else}–{/if}{/snippet}
{#snippet changes(reports: string[])}
  <ul class="changes soft">{#each reports as report, i (i)}<li>{pendingText(report)}</li>{/each}</ul>
{/snippet}

{#if outage?.note}<Card><State tone={outage.state === 'running' ? 'idle' : 'warn'} text={outage.note} long /></Card>{/if}
{#if instance?.pause || instance?.reason || instance?.migration || instance?.migration_note || instance?.pending?.length || instance?.drift?.length}
  <Card>
    <ul class="notes">
      {#if instance.pause}<li><State tone="warn" text={one.pausedBy(instance.pause.by)} /><Time at={instance.pause.at} /></li>{/if}
      {#if instance.reason}<li><State tone={instance.state === 'failed' ? 'bad' : 'warn'} text={instance.reason} long /></li>{/if}
      {#if instance.migration}<li><State tone="busy" text={one.moving(instance.migration.to)} /></li>{/if}
      {#if instance.migration_note}<li><State tone="warn" text={one.moveFailed} /><span class="soft">{instance.migration_note}</span></li>{/if}
      {#if instance.pending?.length}<li><State tone="idle" text={one.pending} />{@render changes(instance.pending)}</li>{/if}
      {#if instance.drift?.length}<li><State tone="warn" text={one.drift} />{@render changes(instance.drift)}</li>{/if}
    </ul>
  </Card>
{/if}

<div class="grid top">
  <VMPreview {guest} />
  <VMUsage {guest} stats={statsPath && !stats.problem ? stats.now : undefined} />
</div>

{#if vm.disks?.length}<CopiesCard {vm} />{/if}

<div class="grid">
  <VMHardware {guest} />
  <VMProtection {guest} />
  <Card title={summary.details}>
    <Facts
      facts={[
        { name: t.description, value: vm.description, hidden: !vm.description },
        { name: one.os, value: settings.values[vm.os || 'linux'] },
        { name: one.hypervisor, value: hypervisorText(vm), hidden: !vm.hypervisor && !vm.default_hypervisor },
        { name: t.labels, show: tags },
        { name: one.created, value: moment(vm.created_at) },
        { name: one.restarts, value: instance?.restarts, hidden: !instance?.restarts },
      ]}
    />
    <details>
      <summary class="soft">{summary.technical}</summary>
      <Facts
        facts={[
          { name: one.id, value: vm.id },
          { name: one.acceleration, value: instance?.simulated ? one.simulated : instance?.acceleration, hidden: !instance },
          { name: one.generation, value: instance?.hardware?.generation_id, hidden: !instance?.hardware?.generation_id },
          { name: summary.ssh, value: commandOf(['vm', 'ssh', vm.name, ...tenantFlag(vm.tenant)]) },
        ]}
      />
    </details>
  </Card>
  <Card title={one.tasks}><TaskLines tasks={own} object={false} empty={one.tasksNone} /></Card>
</div>

<Past kind="vm" name={vm.name} tenant={vm.tenant}>{#if statsPath}<VMGraphs {vm} {stats} />{/if}</Past>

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
  .changes {
    flex-basis: 100%;
    padding-left: 15px;
  }
  .changes li::first-letter {
    text-transform: uppercase;
  }
  summary {
    margin: var(--space-2) 0;
    line-height: 24px;
    cursor: pointer;
  }
  @media (min-width: 901px) {
    .top {
      grid-template-columns: minmax(0, 1fr) minmax(0, 2fr);
    }
  }
  .notes > li {
    display: flex;
    flex-wrap: wrap;
    gap: var(--space-2);
  }
</style>
