<script lang="ts">
  import { act } from '$/act/act.svelte'
  import { tenantFlag } from '$/act/flags'
  import type { Objects } from '$/api/client'
  import { duration, moment } from '$/format'
  import { nameOf } from '$/health/finding'
  import { follow } from '$/live/store.svelte'
  import { recoverNewest, titleOf } from '$/pages/copies/copies'
  import { stateText, toneOf } from '$/pages/vms/guest'
  import Button from '$/parts/Button.svelte'
  import State from '$/parts/State.svelte'
  import type { Tone } from '$/parts/tone'
  import { refusal } from '$/session/can.svelte'
  import health from '$/texts/en/health'
  import t from '$/texts/en/incidents'

  type Row = Objects['IncidentVM']

  // targets are the pools that a recovery offers.
  let { rows, targets }: { rows: Row[]; targets: string[] } = $props()

  const pageSize = 8
  const order = Object.keys(t.outcomes)
  const tones: Record<string, Tone> = { needs_choice: 'warn', recoverable: 'warn', restoring: 'busy', intact: 'good', recovered: 'good' }
  const vms = follow('vm')
  const instances = follow('instance')
  let shown = $state(pageSize)
  let filter = $state('')

  const labelOf = ({ tenant, vm }: Row): string => nameOf({ kind: 'vm', tenant, name: vm })
  const matches = (row: Row): boolean => `${labelOf(row)} ${t.outcomes[row.outcome]}`.toLowerCase().includes(filter.trim().toLowerCase())
  const listed = $derived(rows.filter(matches).sort((a, b) => order.indexOf(a.outcome) - order.indexOf(b.outcome)))

  function lossOf({ outcome, lossless, loss_ns, copy_time }: Row): string {
    if (lossless) return t.lossless
    if (loss_ns) return t.upTo(duration(Math.ceil(loss_ns / 1e9)))
    return copy_time ? t.sinceCopy : (t.losses[outcome] ?? t.unknown)
  }

  /** outcomeOf adds the state of a VM that has its disks, because it may still fail to start. */
  function outcomeOf(row: Row, vm?: Objects['VM']): { tone: Tone; text: string } {
    const text = t.outcomes[row.outcome] ?? row.outcome
    const tone = tones[row.outcome] ?? 'bad'
    if (tone !== 'good' || !vm) return { tone, text }
    if (row.blocked) return { tone: 'bad', text: row.pinned ? t.pinned : t.blocked(row.blocked) }
    if (row.may_run && vm.power !== 'off') return { tone: 'warn', text: t.waits }
    const guest = { vm, instance: instances.get(vm.id ?? '') }
    const moved = row.outcome === 'intact' && guest.instance?.recovered && guest.instance.owner
    return { tone: toneOf(guest), text: `${text}, ${stateText(guest).toLowerCase()}${moved ? t.restartedOn(moved) : ''}` }
  }

  function unpin({ tenant, vm }: Row): void {
    const change = { method: 'PATCH', path: `/v1/vms/${vm}`, query: { tenant }, body: { placement: { node: null } } } as const
    act({
      title: t.unpin,
      verb: t.unpin,
      about: t.unpinAbout,
      done: t.unpinned,
      steps: [{ name: vm, change }],
      command: () => ['vm', 'set', vm, '--node', '', ...tenantFlag(tenant)],
    })
  }
</script>

{#if rows.length > pageSize || filter}
  <div class="summary">
    {#each Object.entries(t.outcomes) as [outcome, text] (outcome)}
      {const count = $derived(rows.filter((row) => row.outcome === outcome).length)}
      {#if count}<State tone={tones[outcome] ?? 'bad'} text={t.count(text, count)} />{/if}
    {/each}
    <input class="plain" type="search" aria-label={t.filter} placeholder={t.filter} bind:value={filter} />
  </div>
{/if}
<table aria-label={t.affected}>
  <thead><tr>{#each Object.values(t.heads) as head (head)}<th scope="col">{head}</th>{/each}<td></td></tr></thead>
  <tbody>
    {#each listed.slice(0, shown) as row (labelOf(row))}
      {const vm = $derived(vms.get(`${row.tenant}/${row.vm}`))}
      <tr>
        <th scope="row"><a href="/vms/{row.tenant}/{row.vm}">{labelOf(row)}</a></th>
        <td data-head={t.heads.copy}>
          {row.copy ? titleOf({ id: row.copy }) : (t.copies[row.outcome] ?? '–')}
          {#if row.copy_time}<small class="soft">{moment(row.copy_time)}</small>{/if}
        </td>
        <td data-head={t.heads.loss}>{lossOf(row)} {#if row.uncopied?.length}<strong>{t.uncopied(row.uncopied)}</strong>{/if}</td>
        <td class="outcome"><State {...outcomeOf(row, vm)} long /></td>
        <td class="action">
          {#if !row.may_run && ['recoverable', 'needs_choice', 'copy_unreachable'].includes(row.outcome)}
            <Button reason={refusal('revert', 'vm', row.tenant, row.vm)} onclick={() => recoverNewest(row.tenant, row.vm, targets)}>{t.choose}</Button>
          {:else if row.pinned}
            <Button reason={refusal('update', 'vm', row.tenant, row.vm)} onclick={() => unpin(row)}>{t.unpin}</Button>
          {/if}
        </td>
      </tr>
    {/each}
  </tbody>
</table>
{#if listed.length > shown}<p><Button look="quiet" icon="down" onclick={() => (shown *= 5)}>{health.more(listed.length - shown)}</Button></p>{/if}

<style>
  .summary {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: var(--space-2) var(--space-4);
  }
  input {
    width: 14em;
  }
  table {
    border-collapse: collapse;
  }
  thead {
    color: var(--text-soft);
    font-size: var(--type-small);
  }
  tbody tr {
    border-top: 1px solid var(--line);
  }
  th,
  td {
    padding: 6px var(--space-3) 6px 0;
    text-align: left;
  }
  th {
    font-weight: 500;
  }
  small,
  strong {
    display: block;
  }
  .action {
    padding-right: 0;
    text-align: right;
  }
  @media (max-width: 720px) {
    thead {
      display: none;
    }
    tr {
      display: flex;
      flex-wrap: wrap;
      justify-content: space-between;
      gap: 2px var(--space-3);
      padding: var(--space-2) 0;
    }
    th,
    td {
      padding: 0;
    }
    td:not(.outcome) {
      order: 1;
      width: 100%;
      font-size: var(--type-small);
      text-align: left;
    }
    [data-head]::before {
      color: var(--text-soft);
      content: attr(data-head) ': ';
    }
    small {
      display: inline-block;
      font-size: inherit;
    }
  }
</style>
