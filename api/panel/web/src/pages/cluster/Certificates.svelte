<script lang="ts">
  import { act } from '$/act/act.svelte'
  import type { Objects } from '$/api/client'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import Table from '$/parts/Table.svelte'
  import Time from '$/parts/Time.svelte'
  import { actorOf } from '$/parts/actor'
  import type { Column } from '$/parts/table'
  import type { Tone } from '$/parts/tone'
  import access from '$/texts/en/access'
  import t from '$/texts/en/cluster'
  import { ending } from '../access'

  type Certificate = Objects['Certificate']

  const certificates = follow('certificate')

  function stateOf(one: Certificate): { tone: Tone; text: string } {
    if (one.revoked_at) return { tone: 'idle', text: t.revoked }
    const end = ending(one.not_after)
    // The other roles are replaced automatically, some of them every hour.
    if (end !== 'ended' && !['node', 'user', 'uploaded'].includes(one.role)) return { tone: 'good', text: t.good }
    return end ? { tone: end === 'ended' ? 'idle' : 'warn', text: end === 'ended' ? access.ended : access.endsSoon } : { tone: 'good', text: t.good }
  }

  function revoke(chosen: Certificate[], then: () => void): void {
    const names = chosen.map(({ name }) => name)
    act({
      title: t.revokeTitle(names.length),
      about: t.revokeAbout,
      verb: t.revoke,
      done: t.wasRevoked,
      danger: true,
      steps: names.map((name) => ({ name, change: { method: 'POST', path: `/v1/certificates/${name}/revoke`, body: {} } })),
      command: (step) => ['certificate', 'revoke', step.name],
      then,
    })
  }

  const columns: Column<Certificate>[] = [
    { id: 'subject', title: t.subject, value: (one) => (one.role === 'node' && one.node) || one.subject },
    { id: 'role', title: t.role, value: (one) => t.roles[one.role] ?? one.role, width: 100, minor: true },
    { id: 'state', title: t.state, value: (one) => stateOf(one).text, cell: state, width: 130 },
    { id: 'expires', title: t.expires, value: (one) => one.not_after, cell: expires, width: 130 },
    { id: 'by', title: t.by, value: (one) => actorOf(one.by), width: 160, minor: true },
    { id: 'serial', title: t.serial, value: (one) => one.name, width: 300, minor: true },
  ]
</script>

{#snippet state(one: Certificate)}<State {...stateOf(one)} title={one.reason} />{/snippet}
{#snippet expires(one: Certificate)}<Time at={one.not_after} />{/snippet}

{#if certificates.problem}<ProblemView problem={certificates.problem} retry={() => certificates.read()} />{/if}
<Table name="certificates" label={t.certificates} rows={certificates.items} {columns} loaded={certificates.loaded} keyOf={(one) => one.name}>
  {#snippet empty()}<p>{t.certificatesNone}</p>{/snippet}
  {#snippet bulk(chosen, clear)}<Button icon="close" onclick={() => revoke(chosen, clear)}>{t.revoke}</Button>{/snippet}
</Table>
