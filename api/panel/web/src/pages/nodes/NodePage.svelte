<script lang="ts">
  import { lacks } from '$/api/hypervisors'
  import { bytes, duration, moment } from '$/format'
  import { unreachable } from '$/frame/unreachable.svelte'
  import { follow } from '$/live/store.svelte'
  import Ref from '$/pages/Ref.svelte'
  import { answerOf } from '$/pages/boards/board'
  import { hrefOf } from '$/pages/registry'
  import { stateText, toneOf } from '$/pages/vms/guest'
  import { followGuests } from '$/pages/vms/guests.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Copy from '$/parts/Copy.svelte'
  import Facts from '$/parts/Facts.svelte'
  import Menu from '$/parts/Menu.svelte'
  import MenuItems from '$/parts/MenuItems.svelte'
  import Meter from '$/parts/Meter.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import Past from '$/parts/Past.svelte'
  import Rows from '$/parts/Rows.svelte'
  import State from '$/parts/State.svelte'
  import { route } from '$/route.svelte'
  import { refusal } from '$/session/can.svelte'
  import areas from '$/texts/en/areas'
  import t from '$/texts/en/nodes'
  import upgrade from '$/texts/en/upgrade'
  import ConfirmOff from './ConfirmOff.svelte'
  import Vulnerabilities from '../vulnerabilities/Report.svelte'
  import NodeDevices from './NodeDevices.svelte'
  import NodeDisks from './NodeDisks.svelte'
  import NodeEncryption from './NodeEncryption.svelte'
  import NodeForeign from './NodeForeign.svelte'
  import NodeGraphs from './NodeGraphs.svelte'
  import NodeHardware from './NodeHardware.svelte'
  import NodeHost from './NodeHost.svelte'
  import NodeLog from './NodeLog.svelte'
  import NodeLoss from './NodeLoss.svelte'
  import NodePackages from './NodePackages.svelte'
  import NodeUsage from './NodeUsage.svelte'
  import SetUpHA from './SetUpHA.svelte'
  import { rareActions } from './menu'
  import { absenceOf, close, drain, failOver, failoverOf, hypervisorOf, isUnmanaged, open, roleOf, stateOf } from './node'
  import { reboot, updateRefusal } from './scoped'

  let { name, tab = '' }: { name: string; tab?: string } = $props()

  const nodes = follow('node')
  const node = $derived(nodes.get(name))
  const answers = $derived(node?.lease === 'live' && !unreachable.nodes.has(name))
  const all = followGuests()
  const guests = $derived(all.items.filter(({ instance }) => instance?.owner === name))
  const worries = $derived([node?.network?.reason, ...(node?.network?.problems ?? []).map((one) => `${one.network}: ${one.reason}`), node?.hypervisor?.reason, node?.host_class === 'D' ? '' : node?.failover?.warning].filter(Boolean))
  const unsupported = $derived(lacks[node?.hypervisor?.acceleration ?? ''] ?? [])
  const may = (verb: string): string | undefined => refusal(verb, 'node', '', name)
  const ssh = $derived(`ssh root@${node?.address?.replace(/^\[|\]?:\d+$/g, '')}`)
  const asking = $derived(route.query.get('confirm') === 'off')
</script>

{#snippet shell()}<code>{ssh}</code><Copy text={ssh} />{/snippet}
{#snippet board()}<a href="/boards/{name}"><State {...answerOf(node?.board)} /></a>{/snippet}

<ObjectPage
  kind="node"
  {name}
  {tab}
  above={{ title: t.title, href: '/nodes' }}
  object={node}
  list={nodes}
  why
  fixed
  tabs={[
    { id: 'guests', title: t.tabs.guests, count: guests.length },
    { id: 'devices', title: t.host.tab },
    { id: 'log', title: t.log.tab },
    ...(node?.witness ? [] : [{ id: 'loss', title: t.tabs.loss }]),
    { id: 'foreign', title: t.tabs.foreign },
    { id: 'updates', title: areas.nodes.updates },
    { id: 'vulnerabilities', title: areas.vulnerabilities.title },
  ]}
>
  {#snippet about(node)}{absenceOf(node) ?? node.maintenance ?? ''}{/snippet}
  {#snippet state(node)}<State {...stateOf(node)} />{/snippet}
  {#snippet actions(node)}
    {#if node.unschedulable}
      <Button icon="play" look="primary" reason={may('update')} onclick={() => open(node)}>{t.open}</Button>
    {:else}
      <Button icon="stop" reason={may('update')} onclick={() => close(node)}>{t.close}</Button>
    {/if}
    <Button icon="move" reason={node.lease === 'live' ? may('drain') : t.states.fenced} onclick={() => drain(node)}>{t.drain}</Button>
    <Button icon="restart" reason={updateRefusal(name)} onclick={() => reboot(node)}>{upgrade.reboot}</Button>
    {#if isUnmanaged(node)}
      <Button icon="warn" look="danger" reason={may('stop')} onclick={() => failOver(node)}>{t.failOver.start}</Button>
    {:else if node.lease !== 'live' && (node.lost || guests.length)}
      <Button icon="warn" look="danger" reason={may('stop')} onclick={() => route.set('confirm', 'off')}>{t.off.start}</Button>
    {/if}
    <Menu label={t.more} icon="more" look="plain" end>
      {#snippet children(shut)}<MenuItems items={rareActions(node)} close={shut} />{/snippet}
    </Menu>
  {/snippet}

  {#snippet children(node)}
    {#if tab === 'guests'}
      <Card>
        <Rows
          heads={[t.name, t.state, t.cpu, t.memory]}
          rows={guests.map((guest) => [
            { text: guest.vm.name, href: hrefOf('vm', guest.vm.name, guest.vm.tenant) },
            { text: stateText(guest), tone: toneOf(guest) },
            { text: guest.vm.cpus },
            { text: bytes(guest.vm.memory_bytes) },
          ])}
          empty={t.guestsNone}
        />
      </Card>
    {:else if tab === 'devices'}
      <NodeDisks {node} />
      <NodeHardware {name} />
      <NodeEncryption {node} />
      <NodeHost {name} devices />
    {:else if tab === 'vulnerabilities'}
      <Vulnerabilities kind="node" {name} />
    {:else if tab === 'updates'}
      <NodePackages {name} />
    {:else if tab === 'log'}
      <NodeLog {name} />
    {:else if tab === 'loss'}
      <Card><NodeLoss {name} guests={guests.length} /></Card>
    {:else if tab === 'foreign'}
      <Card><NodeForeign {name} /></Card>
    {:else}
      {#if worries.length}
        <Card title={t.problems}><ul>{#each worries as worry (worry)}<li><State tone="warn" text="" />{worry}</li>{/each}</ul></Card>
      {/if}
      <div class="sides">
        {#if answers}<NodeUsage {node} />{/if}
        <Card title={t.pools}>
          <ul class="pools">
            {#each node.pools ?? [] as pool (pool.pool)}
              {const total = $derived(pool.total_bytes ?? 0)}
              {const used = $derived(total - (pool.free_bytes ?? 0))}
              <li><Ref kind="pool" key={pool.pool} /><Meter bare label={pool.pool} {used} whole={total} text={t.of(bytes(used), bytes(total))} /><span class="soft">{pool.reason || pool.warning || t.of(bytes(used), bytes(total))}</span></li>
            {/each}
          </ul>
        </Card>
        {#if answers}<NodeDevices {name} />{/if}
        <Card title={t.membership}>
          {#snippet more()}{#if !node.witness && (node.host_class ?? 'D') === 'D'}<SetUpHA />{/if}{/snippet}
          <Facts
            facts={[
              { name: t.failover, value: failoverOf(node), hidden: node.witness },
              { name: t.givenUp, value: t.silence(duration((node.failover?.expiry_ns ?? 0) / 1e9), node.failover?.profile ?? ''), hidden: !node.failover?.expiry_ns },
              { name: t.role, value: roleOf(node) },
              { name: t.version, value: node.version },
              { name: t.address, value: node.address },
              { name: t.shell, show: shell },
              { name: t.fallbackAddress, value: node.fallback_address, hidden: !node.fallback_address },
              { name: t.zone, value: node.zone, hidden: !node.zone },
              { name: t.cpu, value: node.capacity?.cpus },
              { name: t.memory, value: bytes(node.capacity?.memory_bytes) },
              { name: t.reserved, value: bytes(node.capacity?.reserved_bytes), hidden: !node.capacity?.reserved_bytes },
              { name: t.hypervisor, value: hypervisorOf(node) },
              { name: t.models, value: node.cpu_models?.join(', '), hidden: !node.cpu_models?.length },
              { name: t.migrationBlocker, value: node.migration_blocker, hidden: !node.migration_blocker },
              { name: t.bridges, value: node.network?.bridges?.map((bridge) => (bridge.uplinks?.length ? `${bridge.name} (${bridge.uplinks.join(', ')})` : bridge.name)).join(', '), hidden: !node.network?.bridges?.length },
              { name: t.board, show: board, hidden: !node.board?.at },
              { name: t.registered, value: moment(node.registered_at) },
              { name: t.labels, value: Object.entries(node.labels ?? {}).map((pair) => pair.join('=')).join(', '), hidden: !node.labels },
            ]}
          />
        </Card>
        {#if answers}<NodeHost {name} />{/if}
        {#if unsupported.length}
          <Card title={t.unsupported}>
            <ul class="unsupported">
              {#each unsupported as feature (feature.name)}<li title={feature.reason}>{feature.description}</li>{/each}
            </ul>
          </Card>
        {/if}
      </div>
      <Past kind="node" {name}>{#if answers}<NodeGraphs {name} />{/if}</Past>
    {/if}
  {/snippet}
</ObjectPage>
{#if asking && node}<ConfirmOff {node} close={() => route.set('confirm', '')} />{/if}

<style>
  .sides {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(100%, 400px), 1fr));
    gap: var(--space-4);
  }
  .unsupported {
    padding-left: var(--space-4);
    list-style: disc;
  }
  .pools {
    display: grid;
    gap: var(--space-4);
  }
  .pools li {
    display: grid;
    gap: 4px;
  }
</style>
