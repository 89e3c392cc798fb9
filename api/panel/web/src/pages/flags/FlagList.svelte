<script lang="ts">
  import CreateButton from '$/form/CreateButton.svelte'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import Table from '$/parts/Table.svelte'
  import type { Column } from '$/parts/table'
  import { refusal } from '$/session/can.svelte'
  import { settings } from '$/settings.svelte'
  import t from '$/texts/en/flags'
  import { type Flag, defaultOf, toggle } from './flag'

  const flags = follow('flag')
  const rows = $derived(flags.items.filter((flag) => !settings.tenant || flag.tenant === settings.tenant))
  const keyOf = (flag: Flag): string => `${flag.tenant}/${flag.name}`
  const stateOf = (flag: Flag): string => (flag.enabled ? t.enabled : t.disabled)

  const columns: Column<Flag>[] = [
    { id: 'name', title: t.name, value: (flag) => flag.name },
    { id: 'state', title: t.state, value: stateOf, cell: status, width: 110 },
    { id: 'default', title: t.default, value: defaultOf, width: 110, minor: true },
    { id: 'rules', title: t.rules, value: (flag) => flag.rules?.length ?? 0, width: 80, end: true, minor: true },
    { id: 'tenant', title: t.tenant, value: (flag) => flag.tenant, width: 110, minor: true },
    { id: 'description', title: t.description, value: (flag) => flag.description, minor: true },
    { id: 'actions', title: t.actions, value: () => '', cell: toggler, width: 120, end: true },
  ]
</script>

{#snippet status(flag: Flag)}<State tone={flag.enabled ? 'good' : 'idle'} text={stateOf(flag)} />{/snippet}
{#snippet toggler(flag: Flag)}
  <Button look="quiet" icon="power" reason={refusal('update', 'flag', flag.tenant)} onclick={() => toggle(flag)}>
    {flag.enabled ? t.disable : t.enable}
  </Button>
{/snippet}

<Page title={t.title} fill>
  {#snippet actions()}<CreateButton kind="flag" />{/snippet}
  {#snippet about()}{t.about}{/snippet}
  {#if flags.problem}<ProblemView problem={flags.problem} retry={() => flags.read()} />{/if}
  <Table name="flags" label={t.title} {rows} {columns} loaded={flags.loaded} {keyOf} href={(flag) => `/flags/${keyOf(flag)}`}>
    {#snippet empty()}<p>{t.none}</p><CreateButton kind="flag" look="plain" />{/snippet}
  </Table>
</Page>
