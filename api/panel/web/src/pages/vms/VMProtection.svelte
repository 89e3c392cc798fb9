<script lang="ts">
  import type { Objects, Problem } from '$/api/client'
  import { readable } from '$/health/finding'
  import { verdicts } from '$/live/conditions.svelte'
  import { polled } from '$/live/polled.svelte'
  import { follow } from '$/live/store.svelte'
  import { look as backupLook } from '$/pages/backups/backup'
  import { followStatus } from '$/pages/backups/status.svelte'
  import { clock, keyOf, lagOf, look as planLook, newestOf, stateOf } from '$/pages/recovery/recovery.svelte'
  import { encryptionText } from '$/pages/storage/encryption'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import State from '$/parts/State.svelte'
  import Time from '$/parts/Time.svelte'
  import { refusal } from '$/session/can.svelte'
  import encryptionTexts from '$/texts/en/encryption'
  import t from '$/texts/en/protection'
  import vmTexts, { one } from '$/texts/en/vms'
  import VMStandby from './VMStandby.svelte'
  import { type Fate, fateOf, fates } from './fate'
  import type { Guest } from './guest'
  import { turnOnHA } from './ha'
  import type { Standby } from './standby'

  let { guest }: { guest: Guest } = $props()

  const vm = $derived(guest.vm)
  const tenant = $derived(vm.tenant ?? 'default')

  // Rounds send no events, and the possible loss grows between them.
  const standbyInterval = 5_000 // ms
  const standby = polled<Standby>(() => vm.standby && `/v1/vms/${vm.name}/standby?tenant=${tenant}`, () => host, true, standbyInterval)

  // The HA setting alone does not say whether this host can be fenced.
  const host = $derived(guest.instance?.owner)
  let fate = $state.raw<Fate | undefined>()
  $effect(() => {
    let current = true
    void standby.now // the simulation depends on it
    const show = (found: Fate[]): void => void (current && (fate = found[0]))
    if (host) fates({ tenant, vm: vm.name }).then(show, () => show([]))
    return () => (current = false)
  })

  const backups = followStatus(() => tenant)
  const backup = $derived(backups.status?.vms?.find((status) => status.tenant === tenant && status.vm === vm.name))

  const replications = follow('replication')
  const replication = $derived(replications.items.find((plan) => plan.vms?.includes(vm.id ?? '')))
  const conditionsOf = verdicts('recovery_plan', () => replication)
  const time = clock()

  const encryption = polled<Objects['VMEncryption']>(() => `/v1/vms/${vm.name}/encryption?tenant=${tenant}`, () => [host, vm.modified])

  const unavailable = (problem: Problem): string => (problem.status === 403 ? t.forbidden : t.unknown)
</script>

{#snippet ha()}
  {vmTexts.has[vm.ha || 'none']}
  {#if (vm.ha || 'none') === 'none' && guest.instance?.guard}<p class="soft">{t.stillGuarded}</p>{/if}
  {#if (vm.ha || 'none') === 'none' && !refusal('update', 'vm', tenant, vm.name)}
    <Button onclick={() => turnOnHA(vm)}>{t.turnOnHA}</Button>
  {/if}
{/snippet}

{#snippet failover()}{#if fate}<State {...fateOf(fate)} long /><p class="soft">{readable(fate.reason ?? '')}</p>{/if}{/snippet}

{#snippet backupState()}
  {#if backup}
    <State {...backupLook(backup.protection)} /><p class="soft">{readable(backup.reason ?? '')}</p>
  {:else if backups.problem}
    {unavailable(backups.problem)}
  {:else if backups.status}
    {vm.disks?.length ? t.unknown : t.noDisks}
  {/if}
{/snippet}

{#snippet lastBackup()}
  {#if backup?.newest}<a href="/backups/{tenant}/{backup.newest}"><Time at={backup.newest_at} /></a>{:else}{t.never}{/if}
{/snippet}

{#snippet replicationState()}
  {#if replication}
    {const lag = $derived(lagOf(replication, time.now))}
    {const verdict = $derived(stateOf(replication, conditionsOf(replication)))}
    {#if verdict === 'ok' && (newestOf(replication)?.vms ?? 0) < (replication.vms?.length ?? 0)}
      <State tone="warn" text={t.incomplete} long />
    {:else}
      <State {...planLook(verdict)} />
      {#if lag}<p class="soft">{t.lag(lag)}</p>{/if}
    {/if}
    <div><a href="/recovery/{keyOf(replication)}">{t.plan(replication.name)}</a></div>
  {:else if replications.problem}
    {unavailable(replications.problem)}
  {:else if replications.loaded}
    {vm.standby ? t.notInOtherRegion : t.notReplicated}
  {/if}
{/snippet}

{#snippet encryptionState()}
  {#if encryption.now}
    {const { state, parts } = $derived(encryption.now)}
    {const weakest = $derived((parts ?? []).filter((part) => part.state === state))}
    {encryptionText(state)}
    {#if weakest.length < (parts?.length ?? 0)}
      <p class="soft">{weakest.map((part) => encryptionTexts.part(part.name, part.pool, part.node)).join(', ')}</p>
    {/if}
  {:else if encryption.problem}
    {unavailable(encryption.problem)}
  {/if}
{/snippet}

<Card title={t.title}>
  <Facts
    facts={[
      { name: one.wanted, show: ha },
      { name: one.ifLost(host ?? ''), show: failover, hidden: !host || !fate },
      { name: t.backup, show: backupState },
      { name: t.lastBackup, show: lastBackup, hidden: !backup },
      { name: t.replication, show: replicationState },
      { name: encryptionTexts.title, show: encryptionState },
      { name: t.deletion, value: t.protected, hidden: !vm.protected },
    ]}
  />
</Card>
{#if vm.standby}<VMStandby status={standby} />{/if}
