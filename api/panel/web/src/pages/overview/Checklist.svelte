<script lang="ts">
  import { localTimes } from '$/format'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import State from '$/parts/State.svelte'
  import type { Condition } from '$/parts/condition'
  import { refusal } from '$/session/can.svelte'
  import texts from '$/texts/en/health'

  /** missing are the conditions of safeguards that are not set up. */
  let { missing }: { missing: readonly Condition[] } = $props()

  const t = texts.checklist
  const reasonsMax = 3
  const flows: Record<string, { title: string; action: string; href: string; kind: string }> = {
    backups_not_set_up: { title: t.backups, action: t.setUpBackups, href: '/setup/backups', kind: 'backup_policy' },
    alerts_not_set_up: { title: t.alerts, action: t.setUpAlerts, href: '/setup/alerts', kind: 'alert_route' },
  }

  const vms = follow('vm')
  const noVMs = $derived(vms.loaded && !vms.problem && !vms.items.length)
  const codes = $derived([...new Set(missing.map(({ code }) => code))])
</script>

{#if noVMs || codes.length}
  <Card title={t.title}>
    <ul>
      {#if noVMs}
        <li>
          <State tone="idle" text={t.firstVM} />
          <div class="soft">{t.firstVMHint}</div>
          <Button href="/import" reason={refusal('create', 'vm')}>{t.importVM}</Button>
          <Button icon="plus" look="primary" href="/vms/new" reason={refusal('create', 'vm')}>{t.newVM}</Button>
        </li>
      {/if}
      {#each codes as code (code)}
        {@const flow = flows[code]}
        {@const found = missing.filter((condition) => condition.code === code)}
        <li>
          <State tone="idle" text={flow?.title ?? texts.notSetUp} />
          <div class="soft">
            {#each found.slice(0, reasonsMax) as { reason }, i (i)}<p>{localTimes(reason)}</p>{/each}
            {#if found.length > reasonsMax}<p>{t.more(found.length - reasonsMax)}</p>{/if}
          </div>
          {#if flow}
            <Button href={flow.href} reason={refusal('create', flow.kind)}>{flow.action}</Button>
          {:else}
            <code>{found[0]?.next}</code>
          {/if}
        </li>
      {/each}
    </ul>
  </Card>
{/if}

<style>
  li {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: var(--space-2);
    padding: 6px 0;
  }
  li > :global(.state) {
    width: 100px;
  }
  div {
    flex: 1 1 240px;
  }
  p::first-letter {
    text-transform: uppercase;
  }
</style>
