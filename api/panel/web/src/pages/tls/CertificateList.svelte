<script lang="ts">
  import CreateButton from '$/form/CreateButton.svelte'
  import { follow } from '$/live/store.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import Table from '$/parts/Table.svelte'
  import type { Column } from '$/parts/table'
  import type { Tone } from '$/parts/tone'
  import t from '$/texts/en/tls'
  import { ending } from '../access'
  import Uploaded from './Uploaded.svelte'
  import { statesOf, worstOf } from './certificate'

  const acme = follow('acme_certificate')
  const services = follow('service_certificate')
  const states = follow('certificate_state')
  const certificates = follow('certificate')
  const uploaded = $derived(certificates.items.find((one) => one.role === 'uploaded'))

  const rows = $derived([
    ...(uploaded ? [{ name: uploaded.name, names: uploaded.names, kind: 'certificate' as const, href: '/cluster/certificates?q=uploaded' }] : []),
    ...acme.items.map(({ name, names }) => ({ name, names, kind: 'acme_certificate' as const, href: `/tls/acme/${name}` })),
    ...services.items.map(({ name, names }) => ({ name, names, kind: 'service_certificate' as const, href: `/tls/service/${name}` })),
  ])
  type Row = (typeof rows)[number]
  function stateOf(row: Row): { tone: Tone; text: string } {
    if (row.kind !== 'certificate') return worstOf(statesOf(states.items, row.kind, row.name))
    const end = ending(uploaded?.not_after)
    if (end === 'ended') return { tone: 'bad', text: t.states.expired }
    return end ? { tone: 'warn', text: t.expiring } : { tone: 'good', text: t.states.valid }
  }

  const columns: Column<Row>[] = [
    { id: 'name', title: t.name, value: (row) => row.name },
    { id: 'state', title: t.state, value: (row) => stateOf(row).text, cell: state, width: 130 },
    { id: 'type', title: t.type, value: (row) => t.types[row.kind], width: 100, minor: true },
    { id: 'names', title: t.names, value: (row) => row.names?.join(', '), minor: true },
  ]
</script>

{#snippet state(row: Row)}<State {...stateOf(row)} />{/snippet}

<Page title={t.title} fill>
  {#snippet actions()}
    <Uploaded present={!!uploaded} />
    <CreateButton kind="service_certificate" look="plain" /><CreateButton kind="acme_certificate" />
  {/snippet}
  {#snippet about()}{t.about}{/snippet}
  {#if states.problem}<ProblemView problem={states.problem} retry={() => states.read()} />{/if}
  <Table name="tls" label={t.title} {rows} {columns} loaded={states.loaded} keyOf={(row) => row.href} href={(row) => row.href}>
    {#snippet empty()}<p>{t.none}</p><CreateButton kind="acme_certificate" look="plain" />{/snippet}
  </Table>
</Page>
