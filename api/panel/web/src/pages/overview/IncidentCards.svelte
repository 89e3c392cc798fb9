<script lang="ts">
  import type { Objects } from '$/api/client'
  import { nameOf, readable } from '$/health/finding'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import health from '$/texts/en/health'
  import t from '$/texts/en/incidents'
  import IncidentCard from './IncidentCard.svelte'
  import type { Incidents } from './incidents.svelte'

  let { incidents }: { incidents: Incidents } = $props()

  type Cause = Objects['IncidentCause']

  // The cluster forgets a node or pool that is removed, so only this page knows that it is still to be replaced.
  let removed = $state.raw<Cause[]>([])
  let shown = $state(3)

  const keyOf = ({ kind, name, node }: Cause): string => [kind, name, node].join('/')
  const toReplace = $derived(removed.filter((cause) => !incidents.outages.some((one) => keyOf(one.cause) === keyOf(cause))))
  const suspected = $derived(incidents.attacks.filter(({ condition }) => condition?.code === 'backup_anomaly').length)
</script>

{#each incidents.outages as incident (keyOf(incident.cause))}
  <IncidentCard {incident} onRemoved={(cause) => (removed = [...removed, cause])} />
{/each}
{#each toReplace as cause (cause)}
  <IncidentCard incident={{ cause, step: 'replace' }} dismiss={() => (removed = removed.filter((one) => one !== cause))} />
{/each}
{#if incidents.attacks.length}
  <Card tone={suspected ? 'bad' : 'warn'} title={suspected ? t.ransomware.suspected(suspected) : t.ransomware.held(incidents.attacks.length)}>
    <ul>
      {#each incidents.attacks.slice(0, shown) as finding, i (i)}
        <li>
          <p><strong>{nameOf(finding)}</strong><br /><span class="soft">{readable(finding.reason)}</span></p>
          <Button href="/ransomware?tenant={finding.tenant}&vm={finding.name}">{health.remedies.ransomware}</Button>
        </li>
      {/each}
    </ul>
    {#if incidents.attacks.length > shown}
      <Button look="quiet" icon="down" onclick={() => (shown *= 5)}>{health.more(incidents.attacks.length - shown)}</Button>
    {/if}
  </Card>
{/if}

<style>
  li {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: var(--space-2) var(--space-4);
    padding: var(--space-2) 0;
  }
  p {
    flex: 1 1 260px;
    overflow-wrap: anywhere;
  }
</style>
