<script lang="ts">
  import type { Objects } from '$/api/client'
  import RowButtons from '$/form/RowButtons.svelte'
  import { polled } from '$/live/polled.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Table from '$/parts/Table.svelte'
  import type { Column } from '$/parts/table'
  import t from '$/texts/en/dns'
  import { hrefOf } from '../registry'
  import { type Zone, zonePath } from './zone'

  type Row = Objects['DNSSet'] & { hidden?: boolean }

  let { zone, records, serial }: { zone: Zone; records: Objects['DNSRecord'][]; serial?: number } = $props()

  const content = polled<Objects['DNSContent']>(() => `${zonePath(zone, 'records')}?tenant=${zone.tenant}`, () => [serial, records.length], false)
  const rows = $derived<Row[]>([...(content.now?.sets ?? []), ...(content.now?.hidden ?? []).map((set) => ({ ...set, hidden: true }))])
  const stored = $derived(new Map(records.map((record) => [record.name, record])))

  function sourceOf(row: Row): string | undefined {
    if (row.hidden) return t.hidden
    if (row.kind === 'dns_zone') return t.generated
    return row.kind === 'dns_record' ? row.name : `${t.sources[row.kind]} ${row.name}`
  }

  const columns: Column<Row>[] = [
    { id: 'host', title: t.host, width: 150, value: (row) => row.host },
    { id: 'type', title: t.type, width: 90, value: (row) => row.type },
    { id: 'values', title: t.values, value: (row) => row.values?.join(', '), cell: values },
    { id: 'ttl', title: t.ttl, width: 80, end: true, minor: true, value: (row) => row.ttl },
    { id: 'source', title: t.source, width: 160, minor: true, value: sourceOf },
  ]
</script>

{#snippet values(row: Row)}<span title={row.values?.join('\n')}>{row.values?.join(', ')}</span>{/snippet}

{#if content.problem}
  <ProblemView problem={content.problem} />
{:else}
  <Table
    name="dns-records"
    label={t.records}
    {rows}
    {columns}
    keyOf={(row) => `${row.host} ${row.type} ${row.kind}`}
    href={(row) => hrefOf(row.kind, row.name ?? zone.name, zone.tenant) ?? ''}
    loaded={!!content.now}
  >
    {#snippet actions(row, tabindex)}
      {const object = $derived(row.kind === 'dns_record' && stored.get(row.name ?? ''))}
      {#if object}<RowButtons kind="dns_record" {object} {tabindex} />{/if}
    {/snippet}
  </Table>
{/if}
