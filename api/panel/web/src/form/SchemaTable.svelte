<script lang="ts">
  import { untrack } from 'svelte'
  import { reasonsOf, verdicts } from '$/live/conditions.svelte'
  import { follow, keyOf } from '$/live/store.svelte'
  import { hrefOf } from '$/pages/registry'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import Table from '$/parts/Table.svelte'
  import { toneOfCondition } from '$/parts/condition'
  import { settings } from '$/settings.svelte'
  import health from '$/texts/en/health'
  import t from '$/texts/en/objects'
  import CreateButton from './CreateButton.svelte'
  import RowButtons from './RowButtons.svelte'
  import { columnsOf } from './columns'
  import { type Kind, objectHref } from './href'
  import { type Schema, type Stored, capital, pluralOf } from './schema'

  let { kind, schema }: { kind: Kind; schema: Schema } = $props()

  const list = follow(untrack(() => kind))
  const conditionsOf = untrack(() => schema.has_conditions) ? verdicts(untrack(() => kind), () => list.items) : () => []
  const rows = $derived<Stored[]>(list.items.filter((row) => !settings.tenant || !row.tenant || row.tenant === settings.tenant))
  const judged = $derived(rows.some((row) => conditionsOf(row).length))
  const status = { id: 'status', title: t.status, width: 120, measured: true, value: (row: Stored) => conditionsOf(row)[0]?.state, cell }
</script>

{#snippet cell(row: Stored)}
  {const conditions = $derived(conditionsOf(row))}
  {const worst = $derived(conditions[0])}
  {#if worst}
    <span title={reasonsOf(conditions)}><State tone={toneOfCondition(worst)} text={health.states[worst.state] ?? worst.state} /></span>
  {/if}
{/snippet}

{#if list.problem}<ProblemView problem={list.problem} />{/if}
<Table
  name="objects-{kind}"
  label={capital(pluralOf(kind))}
  {rows}
  columns={[...columnsOf(schema, rows), ...(judged ? [status] : [])]}
  keyOf={(row) => keyOf(kind, row)}
  href={(row) => hrefOf(kind, row.name, row.tenant) ?? objectHref(kind, row.name, row.tenant)}
  textOf={(row) => Object.entries(row.labels ?? {}).map((pair) => pair.join('=')).join(' ')}
  loaded={list.loaded}
>
  {#snippet actions(object, tabindex)}<RowButtons {kind} {object} {tabindex} />{/snippet}
  {#snippet empty()}
    <h2>{t.empty(pluralOf(kind))}</h2>
    <p>{schema.summary}</p>
    <CreateButton {kind} look="plain" />
  {/snippet}
</Table>
