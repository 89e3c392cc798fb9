<script lang="ts">
  import { api, data, problemOf } from '$/api/client'
  import ObjectButtons from '$/form/ObjectButtons.svelte'
  import { follow } from '$/live/store.svelte'
  import { reasonsOf, verdicts } from '$/live/conditions.svelte'
  import Ref from '$/pages/Ref.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import FileDiffs from '$/parts/FileDiffs.svelte'
  import Meter from '$/parts/Meter.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import Time from '$/parts/Time.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/hostconfigs'
  import { healthOf, progressOf, stateOf, steer } from './rollout'

  let { name, tab = '' }: { name: string; tab?: string } = $props()

  const configs = follow('host_config')
  const rollouts = follow('host_rollout')
  const states = follow('host_state')
  const conditionsOf = verdicts('host_config', () => [rollouts.items, states.items])
  const allVersions = follow('config_version')
  const rollout = $derived(rollouts.get(name))
  const nodes = $derived(states.items.filter((one) => one.config === name))
  const versions = $derived(allVersions.items.filter((one) => one.config === name).sort((a, b) => b.number - a.number))
  const problems = $derived(reasonsOf(conditionsOf({ name })) || rollout?.reason)
  const reason = $derived(refusal('update', 'host_config', '', name))

  let chosen = $state(0)
  const to = $derived(chosen || (rollout?.latest ?? 0))
  const from = $derived(versions.find((one) => one.number < to)?.number)
  const diff = $derived(to ? data(api.GET('/v1/host_configs/{name}/diff', { params: { path: { name }, query: { from, to } } })) : undefined)
</script>

{#snippet status()}<State {...healthOf(rollout, conditionsOf({ name }))} />{/snippet}

<ObjectPage kind="host_config" {name} {tab} above={{ title: t.title, href: '/host-configs' }} object={configs.get(name)} list={configs} state={status} why>
  {#snippet about(config)}{config.description ?? ''}{/snippet}
  {#snippet actions(object)}
    <Button icon="play" {reason} onclick={() => steer(name, 'promote')}>{t.verbs.promote}</Button>
    {#if !rollout?.paused}<Button icon="stop" {reason} onclick={() => steer(name, 'pause')}>{t.verbs.pause}</Button>{/if}
    <Button icon="history" {reason} onclick={() => steer(name, 'rollback')}>{t.verbs.rollback}</Button>
    <Button icon="search" {reason} onclick={() => steer(name, 'scan')}>{t.verbs.scan}</Button>
    <ObjectButtons kind="host_config" {object} />
  {/snippet}
  <Card title={t.rollout}>
    <Meter {...progressOf(rollout, nodes)} />
    {#if problems}<p>{problems}</p>{/if}
    {#if nodes.length}
      <table aria-label={t.nodes}>
        <thead><tr><th>{t.node}</th><th>{t.state}</th><th>{t.version}</th><th>{t.details}</th></tr></thead>
        <tbody>
          {#each nodes as one (one.name)}
            <tr>
              <td><Ref kind="node" key={one.node} /></td>
              <td><State {...stateOf(one)} /></td>
              <td>{one.version || ''}</td>
              <td>{[one.reason, ...(one.drift ?? [])].filter(Boolean).join('; ')}</td>
            </tr>
          {/each}
        </tbody>
      </table>
    {:else if states.loaded}<p>{t.noNodes}</p>{/if}
  </Card>
  <Card title={t.changes(to)}>
    {#await diff then answer}
      {#if answer?.parts?.length}<FileDiffs parts={answer.parts} />{:else}<p>{t.noChanges}</p>{/if}
    {:catch cause}<ProblemView problem={problemOf(cause)} />{/await}
  </Card>
  <Card title={t.versions}>
    <table aria-label={t.versions}>
      <thead><tr><th>{t.version}</th><th>{t.checksum}</th><th>{t.created}</th><th>{t.by}</th><td></td></tr></thead>
      <tbody>
        {#each versions as one (one.name)}
          <tr>
            <td>{one.number}</td>
            <td><code title={one.sha256}>{one.sha256.slice(0, 12)}</code></td>
            <td><Time at={one.created_at} /></td>
            <td>{one.by ?? ''}</td>
            <td>
              <Button look="quiet" icon="view" onclick={() => (chosen = one.number)}>{t.showChanges}</Button>
              {#if one.number < (rollout?.target ?? 0)}
                <Button look="quiet" icon="history" {reason} onclick={() => steer(name, 'rollback', one.number)}>{t.verbs.rollback}</Button>
              {/if}
            </td>
          </tr>
        {/each}
      </tbody>
    </table>
  </Card>
</ObjectPage>

<style>
  table {
    width: 100%;
    border-collapse: collapse;
  }
  th,
  td {
    padding: var(--space-2) var(--space-3) var(--space-2) 0;
    border-bottom: 1px solid var(--line);
    text-align: left;
    overflow-wrap: break-word;
  }
  @media (max-width: 600px) {
    table {
      display: block;
      overflow-x: auto;
    }
  }
  p {
    margin: var(--space-3) 0 var(--space-2);
    overflow-wrap: anywhere;
  }
</style>
