<script lang="ts">
  import CreateButton from '$/form/CreateButton.svelte'
  import HCLView from '$/form/HCLView.svelte'
  import ObjectButtons from '$/form/ObjectButtons.svelte'
  import ObjectStatus from '$/form/ObjectStatus.svelte'
  import Settings from '$/form/Settings.svelte'
  import WithSchema from '$/form/WithSchema.svelte'
  import { polled } from '$/live/polled.svelte'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import State from '$/parts/State.svelte'
  import Warnings from '$/parts/Warnings.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/runbooks'
  import ProposalCard from './ProposalCard.svelte'
  import RunDialog from './RunDialog.svelte'
  import { type Runbook, definitionOf, modeOf, runObstacle } from './runbook'

  let { name, tab = '' }: { name: string; tab?: string } = $props()

  const kind = 'runbook'
  const above = { title: t.title, href: '/runbooks' }
  const stored = follow(kind)
  const runbooks = polled<Runbook[]>(
    () => '/v1/runbook-status',
    () => stored.items,
  )
  const runbook = $derived(runbooks.now?.find((one) => one.name === name))
  const list = $derived({ loaded: !!(runbooks.now ?? runbooks.problem), problem: runbooks.problem })
  const custom = $derived(!runbook?.built_in)
  let running = $state(false)
</script>

{#snippet mode(runbook: Runbook)}<State {...modeOf(runbook)} />{/snippet}

<ObjectPage {kind} {name} {tab} {above} object={runbook} {list} state={mode} history={custom} why={custom}>
  {#snippet actions(runbook)}
    {const reason = $derived(runObstacle(runbook) ?? refusal('create', 'proposal'))}
    <Button icon="play" {reason} onclick={() => (running = true)}>{t.run.open}</Button>
    {#if custom}<ObjectButtons {kind} object={runbook} />
    {:else}<CreateButton {kind} preset={definitionOf(runbook)} label={t.override} look="plain" />{/if}
  {/snippet}
  {#snippet children(runbook)}
    {const object = $derived(definitionOf(runbook))}
    {#if runbook.suspended}<Warnings warnings={[t.suspended(runbook.suspended)]} />{/if}
    {#if custom}<ObjectStatus {kind} {object} />{/if}
    <ProposalCard title={t.proposals} filter={(proposal) => proposal.runbook === name} />
    <WithSchema {kind}>
      {#snippet children(schema)}
        <Card title={t.settings}><Settings {schema} {object} /></Card>
        <HCLView {schema} {object} />
      {/snippet}
    </WithSchema>
  {/snippet}
</ObjectPage>

{#if running}<RunDialog {name} close={() => (running = false)} />{/if}
