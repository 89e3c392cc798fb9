<script lang="ts">
  import type { Objects } from '$/api/client'
  import CreateButton from '$/form/CreateButton.svelte'
  import EditButton from '$/form/EditButton.svelte'
  import HCLView from '$/form/HCLView.svelte'
  import ObjectStatus from '$/form/ObjectStatus.svelte'
  import Settings from '$/form/Settings.svelte'
  import WithSchema from '$/form/WithSchema.svelte'
  import { polled } from '$/live/polled.svelte'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Missing from '$/parts/Missing.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import Rows, { type Cell } from '$/parts/Rows.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/dns'
  import inputs from '$/texts/en/inputs'
  import objects from '$/texts/en/objects'
  import Records from './Records.svelte'
  import RecordsForm from './RecordsForm.svelte'
  import Signing from './Signing.svelte'
  import { rowsMax } from './records'
  import { deleteZone, refreshEvery } from './zone'

  let { tenant, name, tab = '' }: { tenant: string; name: string; tab?: string } = $props()

  const zones = follow('dns_zone')
  const allRecords = follow('dns_record')
  const zone = $derived(zones.get(`${tenant}/${name}`))
  const records = $derived(allRecords.items.filter((record) => record.tenant === tenant && record.zone === name))
  const uneditable = $derived(records.length > rowsMax || refusal('update', 'dns_record', tenant))

  let round = $state(0)
  const status = polled<Objects['DNSStatus']>(() => zone && `/v1/dns/status?tenant=${tenant}&zone=${name}`, () => round)
  const served = $derived(status.now?.zones?.[0])
  const serial = $derived(served?.serial)

  // The wait starts with an answer, so that a slow request is not aborted by the next one.
  $effect(() => {
    if (!status.now && !status.problem) return
    const timer = setTimeout(() => round++, document.hidden ? 20 * refreshEvery : refreshEvery)
    return () => clearTimeout(timer)
  })

  const tones: Record<string, Cell['tone']> = { current: 'good', lagging: 'warn', failing: 'bad', unknown: 'idle' }

  function cellsOf(server: Objects['DNSServerStatus']): Cell[] {
    return [
      { text: server.node ?? t.secondary },
      { text: server.addresses?.join(', ') },
      { text: server.serial },
      { text: t.states[server.state], tone: tones[server.state] },
      { text: server.problem },
    ]
  }
</script>

<ObjectPage
  kind="dns_zone"
  {name}
  {tenant}
  {tab}
  above={{ title: t.zones, href: '/networks/dns' }}
  tabs={[{ id: 'records', title: t.records }, ...(uneditable ? [] : [{ id: 'edit-records', title: inputs.records.edit }])]}
  object={zone}
  list={zones}
  fill={tab === 'records'}
  why
>
  {#snippet about(zone)}{zone.domain}{/snippet}
  {#snippet actions(zone)}
    <CreateButton kind="dns_record" preset={{ tenant, zone: name }} />
    <EditButton kind="dns_zone" object={zone} />
    <Button icon="delete" reason={refusal('delete', 'dns_zone', tenant, name)} onclick={() => deleteZone(zone, records)}>
      {objects.delete}
    </Button>
  {/snippet}
  {#snippet children(zone)}
    {#if tab === 'edit-records' && !uneditable}
      {#if allRecords.loaded && !allRecords.problem}
        <WithSchema kind="dns_record">{#snippet children(schema)}<RecordsForm {zone} {records} {schema} />{/snippet}</WithSchema>
      {:else}
        <Missing loaded={false} problem={allRecords.problem} />
      {/if}
    {:else if tab === 'records'}
      <Records {zone} {records} {serial} />
    {:else}
      <ObjectStatus kind="dns_zone" object={zone} />
      <Card title={t.servers}>
        {#if served}
          <Rows heads={[t.server, t.address, t.serial, t.state, t.problem]} rows={(served.servers ?? []).map(cellsOf)} empty={t.noServers} />
        {:else}
          <Missing loaded={false} problem={status.problem} />
        {/if}
      </Card>
      <Signing {zone} {serial} />
      <WithSchema kind="dns_zone">
        {#snippet children(schema)}
          <Card title={objects.settings}><Settings {schema} object={zone} /></Card>
          <HCLView {schema} object={zone} />
        {/snippet}
      </WithSchema>
    {/if}
  {/snippet}
</ObjectPage>
