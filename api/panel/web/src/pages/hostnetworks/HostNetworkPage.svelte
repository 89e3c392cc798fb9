<script lang="ts">
  import { act } from '$/act/act.svelte'
  import type { Objects } from '$/api/client'
  import DeleteButton from '$/form/DeleteButton.svelte'
  import { polled } from '$/live/polled.svelte'
  import { follow } from '$/live/store.svelte'
  import { reasonsOf, verdicts } from '$/live/conditions.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Rows, { type Cell } from '$/parts/Rows.svelte'
  import State from '$/parts/State.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/hostnetworks'
  import { healthOf } from '../hostconfigs/rollout'
  import { detailsOf, lowerOf, stateKey } from './interface'

  let { name, tab = '' }: { name: string; tab?: string } = $props()

  const above = { title: t.title, href: '/host-networks' }
  const nodes = follow('node')
  const networks = follow('host_network')
  const declared = $derived(networks.get(name))
  const states = follow('host_state')
  const conditionsOf = verdicts('host_network', () => states.items)
  const last = $derived(states.get(stateKey(name)))
  const host = polled<Objects['HostNetworkStatus']>(() => `/v1/host_networks/${name}/status`, () => last?.modified)
  const reason = $derived(refusal('update', 'host_network', '', name))

  function row(link: Objects['HostLink']): Cell[] {
    const managed = host.now?.managed?.some((one) => one.name === link.name) ? t.yes : t.no
    const lists = [lowerOf(link), [link.addresses, link.dynamic].flat(), [link.gateway4, link.gateway6]]
    const texts = [link.name, link.type, link.state, managed, ...lists.map((list) => list.filter(Boolean).join(', ')), link.mtu ?? 1500]
    return texts.map((text) => ({ text }))
  }

  function steer(verb: keyof typeof t.verbs): void {
    act({
      title: `${t.verbs[verb]}: ${name}`,
      verb: t.verbs[verb],
      done: t.done[verb],
      steps: [{ name, change: { method: 'POST', path: `/v1/host_networks/${name}/${verb}` } }],
      command: () => ['host-network', verb, name],
    })
  }
</script>

{#snippet status()}{#if last}<State {...healthOf(last, conditionsOf({ name }))} />{/if}{/snippet}

<ObjectPage kind="host_network" {name} {tab} {above} object={nodes.get(name)} list={nodes} state={status} why={!!last} history={!!last}>
  {#snippet about()}{detailsOf(last) || reasonsOf(conditionsOf({ name }))}{/snippet}
  {#snippet actions()}
    {#if last?.state === 'watching' && last.reason}
      <Button icon="play" look="primary" {reason} onclick={() => steer('confirm')}>{t.verbs.confirm}</Button>
    {:else if last}
      <Button icon="play" {reason} onclick={() => steer('retry')}>{t.verbs.retry}</Button>
    {/if}
    <Button icon="edit" {reason} href="/host-networks/{name}/edit">{t.edit}</Button>
    {#if declared}<DeleteButton kind="host_network" object={declared} />{/if}
  {/snippet}
  {#if host.problem}
    <ProblemView problem={host.problem} />
  {:else if host.now}
    <Card title={t.interfaces(host.now.backend)}><Rows heads={t.linkHeads} rows={(host.now.links ?? []).map(row)} empty={t.none} /></Card>
  {/if}
</ObjectPage>
