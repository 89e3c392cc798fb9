<script lang="ts">
  import { moment } from '$/format'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Rows from '$/parts/Rows.svelte'
  import Warnings from '$/parts/Warnings.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/copies'
  import { adoptDisks, hintOf, hrefOf, placeOf, reasonsOf, recover, stateOf, timeOf, titleOf } from './copies'
  import { followCopies } from './follow.svelte'

  let { tenant, name }: { tenant: string; name: string } = $props()

  const list = followCopies(() => `/v1/vms/${name}/copies?tenant=${tenant}`)
  const copies = $derived(list.now?.items ?? [])
  const lost = $derived(Boolean(list.now?.lost_disks?.length))
  const notes = $derived(list.now?.hints ?? list.now?.notes ?? [])
  const refused = $derived(refusal('revert', 'vm', tenant, name))
</script>

{#if list.problem}<ProblemView problem={list.problem} />{/if}
{#if list.now}
  <Warnings warnings={[...notes, ...reasonsOf(copies)]} />
  <Card title={t.title}>
    {#snippet more()}
      {#if copies.some((copy) => copy.kind === 'unknown' && copy.current)}
        <Button look="primary" reason={refused} onclick={() => adoptDisks(tenant, name)}>{t.adoptDisks}</Button>
      {:else}
        <Button
          icon="history"
          look={lost ? 'primary' : 'plain'}
          reason={lost ? refused : t.nothingLost}
          onclick={() => recover(tenant, name, copies)}>{t.recover}</Button
        >
      {/if}
    {/snippet}
    <p class="soft">{t.about} {[...new Set(copies.map(hintOf))].join(' ')} {list.now.truncated ? t.truncated : ''}</p>
    <Rows
      heads={[t.copy, t.state, t.time, t.disks, t.location, t.verified, t.origin]}
      empty={t.none}
      rows={copies.map((copy) => [
        { text: titleOf(copy), href: hrefOf(copy) },
        stateOf(copy),
        ...[timeOf(copy), copy.disks?.join(', '), placeOf(copy), moment(copy.verified_at), copy.origin].map((text) => ({ text })),
      ])}
    />
  </Card>
{/if}
