<script lang="ts">
  import { act } from '$/act/act.svelte'
  import { fromCondition, readable } from '$/health/finding'
  import { follow } from '$/live/store.svelte'
  import SetUpHA from '$/pages/nodes/SetUpHA.svelte'
  import { hrefOf } from '$/pages/registry'
  import Button from '$/parts/Button.svelte'
  import { type Condition, repairOf } from '$/parts/condition'
  import { refusal } from '$/session/can.svelte'
  import texts from '$/texts/en/health'
  import ha from '$/texts/en/setupha'

  /** missing are the conditions of safeguards that are not set up. */
  let { missing }: { missing: readonly Condition[] } = $props()

  const t = texts.checklist
  const flows: Record<string, { title: string; action: string; href: string; kind: string }> = {
    backups_not_set_up: { title: t.backups, action: t.setUpBackups, href: '/setup/backups', kind: 'backup_policy' },
    alerts_not_set_up: { title: t.alerts, action: t.setUpAlerts, href: '/setup/alerts', kind: 'alert_route' },
  }
  const titles: Record<string, string> = { ha_not_set_up: ha.title, peer_leases_not_set_up: t.peerLeases }

  const vms = follow('vm')
  const noVMs = $derived(vms.loaded && !vms.problem && !vms.items.length)
  const codes = $derived([...new Set(missing.map(({ code }) => code))])
</script>

{#if noVMs || codes.length}
  <h3 class="soft">{t.title}</h3>
  <ul>
    {#if noVMs}
      <li>
        <div><strong>{t.firstVM}</strong><p class="soft">{t.firstVMHint}</p></div>
        <Button href="/import" reason={refusal('create', 'vm')}>{t.importVM}</Button>
      </li>
    {/if}
    {#each codes as code (code)}
      {@const flow = flows[code]}
      {@const found = missing.filter((condition) => condition.code === code)}
      {@const first = found[0]!}
      {@const repair = code === 'peer_leases_not_set_up' ? repairOf(first) : undefined}
      <li>
        <div>
          <strong>{flow?.title ?? titles[code] ?? fromCondition(first).title}</strong>
          <p class="soft">{readable(first.reason)} {found.length > 1 ? texts.others(found.length - 1) : ''}</p>
        </div>
        {#if flow}
          <Button href={flow.href} reason={refusal('create', flow.kind)}>{flow.action}</Button>
        {:else if code === 'ha_not_set_up'}
          <SetUpHA />
        {:else if repair}
          <Button reason={refusal('update', 'config')} onclick={() => act(repair)}>{repair.verb}</Button>
        {:else}
          <Button href={hrefOf(first.kind, first.name, first.tenant)}>{texts.open(first.name)}</Button>
        {/if}
      </li>
    {/each}
  </ul>
{/if}

<style>
  h3 {
    margin: var(--space-4) 0 var(--space-1);
    font-size: var(--type-small);
    font-weight: 500;
  }
  li {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: var(--space-2);
    padding: var(--space-2) 0;
    border-top: 1px solid var(--line);
  }
  div {
    flex: 1 1 140px;
  }
  strong {
    font-weight: 600;
  }
  p {
    font-size: var(--type-small);
    overflow-wrap: anywhere;
  }
</style>
