<script lang="ts">
  import type { Objects } from '$/api/client'
  import { duration, number } from '$/format'
  import { health } from '$/frame/health.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import State from '$/parts/State.svelte'
  import { can } from '$/session/can.svelte'
  import areas from '$/texts/en/areas'
  import t from '$/texts/en/cluster'
  import quorum from '$/texts/en/quorum'
  import { hrefOf } from '../registry'
  import { activate } from './activate'

  type Member = Objects['Member']

  const status = $derived(health.status)
  const members = $derived(status?.members ?? [])
  // What every node can do: a newer version can be activated then.
  const next = $derived(members.length ? Math.min(...members.map((member) => member.cluster_version ?? 0)) : 0)
  const update = $derived(can('update', 'cluster'))

  const part = (member: Member): string => (member.leader ? t.leads : member.witness ? t.witness : member.voter ? t.votes : t.follows)
</script>

{#if status}
  <div class="grid">
    <Card>
      <Facts
        facts={[
          { name: t.region, value: status.region },
          { name: t.leader, value: status.leader || t.leaderNone },
          { name: t.term, value: number(status.term) },
          { name: t.index, value: number(status.index) },
          { name: t.version, value: status.cluster_version },
          { name: t.id, value: status.cluster_id },
        ]}
      />
      {#if next > status.cluster_version}<p class="next"><Button look="primary" reason={update.allowed ? undefined : update.reason} onclick={() => activate(next)}>{t.activate(next)}</Button></p>{/if}
    </Card>
    <Card>
      <ul>
        {#if !status.leader}<li><a href="/"><State tone="bad" text={quorum.title} /></a></li>{/if}
        {#each (status.leader && status.survival) || [] as one (one.nodes)}
          <li><State tone={one.quorum ? 'good' : 'warn'} text="{t.survives(one.nodes)}: {one.quorum ? t.survivesYes : t.survivesNo}" long /></li>
        {/each}
        {#each status.warnings ?? [] as warning (warning)}<li><State tone="warn" text={warning} long /></li>{/each}
      </ul>
    </Card>
  </div>
  <Card title={t.members}>
    {#snippet more()}<a href="/upgrade">{areas.nodes.upgrade}</a>{/snippet}
    <div class="scroll">
      <table>
        <thead>
          <tr><th>{t.node}</th><th>{t.vote}</th><th>{t.state}</th><th>{t.lease}</th><th>{t.contact}</th><th>{t.program}</th><th>{t.address}</th></tr>
        </thead>
        <tbody>
          {#each members as member (member.id)}
            {const href = $derived(hrefOf('node', member.name))}
            <tr>
              <th scope="row">{#if href}<a {href}>{member.name}</a>{:else}{member.name}{/if}</th>
              <td>{part(member)}</td>
              <td><State tone={member.healthy ? 'good' : 'bad'} text={member.healthy ? t.healthy : (member.reason ?? '')} /></td>
              <td>{t.leases[member.lease ?? ''] ?? '–'}</td>
              <td class="number">{member.last_contact_ms === undefined ? '–' : t.before(duration(member.last_contact_ms / 1000))}</td>
              <td>{member.version} ({member.cluster_version})</td>
              <td class="number">{member.address}</td>
            </tr>
          {/each}
        </tbody>
      </table>
    </div>
  </Card>
{/if}

<style>
  .grid {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(100%, 380px), 1fr));
    gap: var(--space-4);
  }
  .next {
    margin-top: var(--space-4);
  }
  li {
    padding: 4px 0;
  }
  .scroll {
    overflow-x: auto;
  }
  table {
    width: 100%;
    border-spacing: 0;
    white-space: nowrap;
  }
  th,
  td {
    padding: 7px var(--space-4) 7px 0;
    text-align: left;
  }
  thead th {
    color: var(--text-soft);
    font-size: var(--type-small);
    font-weight: 500;
  }
  tbody th {
    font-weight: 500;
  }
</style>
