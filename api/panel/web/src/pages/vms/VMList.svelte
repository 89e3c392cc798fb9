<script lang="ts">
  import type { Objects } from '$/api/client'
  import { bytes, number, percent } from '$/format'
  import { figures } from '$/live/figures.svelte'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Icon from '$/parts/Icon.svelte'
  import Menu from '$/parts/Menu.svelte'
  import MenuItems from '$/parts/MenuItems.svelte'
  import Meter from '$/parts/Meter.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import Table from '$/parts/Table.svelte'
  import Time from '$/parts/Time.svelte'
  import type { Column } from '$/parts/table'
  import { route } from '$/route.svelte'
  import { can, refusal } from '$/session/can.svelte'
  import { session } from '$/session/session.svelte'
  import { settings } from '$/settings.svelte'
  import areas from '$/texts/en/areas'
  import t, { one } from '$/texts/en/vms'
  import RecoverAll from '../copies/RecoverAll.svelte'
  import Labels from './Labels.svelte'
  import { powerActions } from './actions'
  import { type Guest, addressesOf, hrefOf, labelsOf, stateOf, stateText, toneOf } from './guest'
  import { followGuests } from './guests.svelte'
  import { bulkMenu, vmMenu } from './menu'

  const vms = follow('vm')
  const guests = followGuests(() => settings.tenant)
  const rows = $derived(guests.items)

  const tenants = follow('tenant')
  const manyTenants = $derived(!settings.tenant && (session.tenants.length || tenants.items.length) > 1)
  let width = $state(innerWidth)

  const usageMax = 2000 // running VMs; the usage of each takes about 1 KiB every 10 s
  const running = $derived(rows.reduce((sum, { instance }) => sum + Number(instance?.state === 'running'), 0))
  const tooMany = $derived(running > usageMax)
  const statsPath = $derived(running && !tooMany && guests.loaded ? `/v1/stats/vms?tenant=${settings.tenant || '*'}` : undefined)
  const stats = figures<{ items: Objects['VMStats'][] }>(() => statsPath)
  const usage = $derived(new Map(statsPath && !stats.problem ? stats.now?.items.map((vm) => [vm.id, vm]) : []))
  const usageOf = ({ vm, instance }: Guest) => (['running', 'paused'].includes(instance?.state ?? '') ? usage.get(vm.id ?? '') : undefined)

  function cpuShare(guest: Guest): number | undefined {
    const used = usageOf(guest)
    return used?.cpus ? Math.min(1, used.now.cpu_percent / 100 / used.cpus) : undefined
  }

  function memoryShare(guest: Guest): number | undefined {
    const used = usageOf(guest)
    return used?.now.memory_bytes ? Math.min(1, used.now.memory_rss_bytes / used.now.memory_bytes) : undefined
  }

  function filter(label: string): void {
    const query = route.query.get('q') ?? ''
    if (!query.includes(`"${label}"`)) route.set('q', `${query} "${label}"`.trim())
  }

  const all: Column<Guest>[] = [
    { id: 'name', title: t.name, value: ({ vm }) => vm.name },
    { id: 'state', title: t.state, value: stateText, cell: state, width: 104 },
    { id: 'tenant', title: t.tenant, value: ({ vm }) => vm.tenant, width: 80, minor: true },
    { id: 'node', title: t.node, value: ({ instance }) => instance?.owner, width: 76, minor: true },
    { id: 'cpu-usage', title: t.cpuUsage, value: cpuShare, cell: cpuUsage, width: 88, minor: true, measured: true },
    { id: 'memory-usage', title: t.memoryUsage, value: memoryShare, cell: memoryUsage, width: 120, minor: true, measured: true },
    { id: 'cpus', title: t.cpus, value: ({ vm }) => vm.cpus, width: 60, end: true, minor: true, hidden: true },
    { id: 'memory', title: t.memory, value: ({ vm }) => vm.memory_bytes, cell: memory, width: 100, end: true, minor: true, hidden: true },
    { id: 'addresses', title: t.addresses, value: addressesOf, cell: addresses, width: 120, minor: true },
    { id: 'labels', title: t.labels, value: ({ vm }) => labelsOf(vm).join(' '), cell: labels, minor: true },
    { id: 'ha', title: t.ha, value: ({ vm }) => t.has[vm.ha || 'none'], width: 170, minor: true, hidden: true },
    { id: 'since', title: t.since, value: ({ instance }) => instance?.started_at, cell: since, width: 110, minor: true, hidden: true },
  ]
  const columns = $derived(
    all.filter(({ id }) => id !== 'tenant' || manyTenants).map((one) => (one.id === 'addresses' ? { ...one, roomy: settings.tree.shown } : one)),
  )
  const textOf = (guest: Guest): string => `state:${stateOf(guest)} node:${guest.instance?.owner ?? ''} tenant:${guest.vm.tenant} ${guest.vm.description ?? ''}`
  const may = $derived(can('create', 'vm', session.tenant))
  const keyOf = ({ vm }: Guest): string => `${vm.tenant}/${vm.name}`
</script>

<svelte:window bind:innerWidth={width} />

{#snippet state(guest: Guest)}<State tone={toneOf(guest)} text={stateText(guest)} title={guest.instance?.reason} />{/snippet}
{#snippet memory({ vm }: Guest)}{bytes(vm.memory_bytes)}{/snippet}
{#snippet gauge(label: string, share: number | undefined, whole: string)}
  {#if share === undefined}
    <span class="soft">{whole}</span>
  {:else}
    {const text = $derived(t.usageOf(percent(share, 1), whole))}
    <span class="small number">{text}</span><Meter {label} used={share} whole={1} {text} bare calm />
  {/if}
{/snippet}
{#snippet cpuUsage(guest: Guest)}
  {const share = $derived(cpuShare(guest))}
  {@render gauge(t.cpuUsage, share, share === undefined ? t.cpuCount(guest.vm.cpus) : String(usageOf(guest)?.cpus))}
{/snippet}
{#snippet memoryUsage(guest: Guest)}
  {@render gauge(t.memoryUsage, memoryShare(guest), bytes(usageOf(guest)?.now.memory_bytes || guest.vm.memory_bytes))}
{/snippet}
{#snippet addresses(guest: Guest)}
  {const text = $derived(addressesOf(guest))}
  <span class="small" title={text}>{text}</span>
{/snippet}
{#snippet labels({ vm }: Guest)}<Labels labels={labelsOf(vm)} max={width < 1800 ? 2 : 4} {filter} />{/snippet}
{#snippet since(guest: Guest)}{#if ['running', 'migrating'].includes(stateOf(guest))}<Time at={guest.instance?.started_at} />{/if}{/snippet}

<Page title={t.title} fill>
  {#snippet actions()}
    <RecoverAll />
    <Button icon="delete" look="quiet" href="/trash">{areas.trash.title}</Button>
    <Button icon="upload" href="/import" reason={may.allowed ? undefined : may.reason}>{areas.imports.title}</Button>
    <Button icon="plus" look="primary" href="/vms/new" reason={may.allowed ? undefined : may.reason}>{t.create}</Button>
  {/snippet}
  {#if vms.problem}<ProblemView problem={vms.problem} retry={() => vms.read()} />{/if}
  {#if tooMany}<p class="soft">{t.usageOff(number(usageMax))}</p>{/if}
  <Table name="vms" label={t.title} {rows} {columns} {textOf} {keyOf} loaded={guests.loaded} menu={vmMenu} {bulkMenu} href={({ vm }) => hrefOf(vm)}>
    {#snippet actions(guest, tabindex)}
      {const { name, tenant, id } = $derived(guest.vm)}
      {const power = $derived(powerActions(guest)[0])}
      {const refused = $derived(refusal(power.verb, 'vm', tenant, name))}
      <!-- Plain elements, because every keystroke in the filter updates all rows. -->
      <a class="action" title={one.tabs.console} aria-label="{one.tabs.console} {name}" href="{hrefOf(guest.vm)}/console" {tabindex}>
        <Icon name="console" />
      </a>
      <button class="action" title={refused ?? power.title} aria-label="{power.title} {name}" disabled={!!refused} onclick={power.run} {tabindex}>
        <Icon name={power.icon} />
      </button>
      <Menu label={t.actionsOf(name)} icon="more" row={id} {tabindex}>
        {#snippet children(close)}<MenuItems items={vmMenu(guest)} {close} />{/snippet}
      </Menu>
    {/snippet}
    {#snippet empty()}<p>{t.none}</p><Button icon="plus" href="/vms/new">{t.create}</Button>{/snippet}
    {#snippet bulk(guests, clear)}
      {#each bulkMenu(guests, clear) as { title, icon, run } (title)}<Button {icon} onclick={run}>{title}</Button>{/each}
    {/snippet}
  </Table>
</Page>

<style>
  .action {
    display: grid;
    place-content: center;
    width: var(--control);
    height: var(--control);
    padding: 0;
    border: 0;
    border-radius: var(--radius);
    background: none;
    color: var(--text-soft);
    cursor: pointer;
  }
  .action:hover {
    color: var(--accent);
  }
  .action:disabled {
    cursor: not-allowed;
    opacity: 0.55;
  }
  .small {
    font-size: var(--type-small);
  }
</style>
