<script lang="ts">
  import { atOnce, inTurn } from '$/act/act.svelte'
  import Existing from '$/flow/Existing.svelte'
  import Flow from '$/flow/Flow.svelte'
  import { Work, complete, remember } from '$/flow/flow.svelte'
  import EditButton from '$/form/EditButton.svelte'
  import SchemaForm from '$/form/SchemaForm.svelte'
  import { bytes } from '$/format'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Rows from '$/parts/Rows.svelte'
  import Warnings from '$/parts/Warnings.svelte'
  import { refusal } from '$/session/can.svelte'
  import { session } from '$/session/session.svelte'
  import areas from '$/texts/en/areas'
  import t from '$/texts/en/backupflows'
  import texts from '$/texts/en/backups'
  import KeyStep from './KeyStep.svelte'
  import StoreStep from './StoreStep.svelte'
  import { keyOf, look, newestFirst, stateOf, takesBackups } from './backup'
  import { followStatus } from './status.svelte'

  const tenant = session.tenant
  const { saved, reset } = remember('backups', tenant, { publicKey: '', store: '', policy: '' })
  const stores = follow('backup_store')
  const states = follow('backup_store_state')
  const policies = follow('backup_policy')
  const backups = follow('backup')
  const vms = follow('vm')
  const verdicts = followStatus(() => tenant)
  const work = new Work()

  const byName = $derived(stores.problem?.status === 403) // users of a tenant cannot list or create stores
  const store = $derived(stores.get(saved.store))
  const verdict = $derived(verdicts.status?.stores?.find((one) => one.store === saved.store))
  const warning = $derived(states.get(saved.store)?.warning)
  const policy = $derived(policies.get(`${tenant}/${saved.policy}`))
  const usable = $derived(policies.items.filter((one) => one.tenant === tenant && (byName || one.store === saved.store)))

  const stored = $derived(newestFirst(backups.items.filter((backup) => backup.store === policy?.store && !backup.safety)))
  const newest = $derived(new Map(stored.toReversed().map((backup) => [backup.vm_id, backup])))
  const covered = $derived(verdicts.status?.vms?.filter((one) => one.policies?.includes(saved.policy)) ?? [])
  const results = $derived(covered.map((one) => ({ ...one, backup: newest.get(vms.get(`${tenant}/${one.vm}`)?.id ?? '') })))
  const missing = $derived(results.filter(({ backup, protection }) => !backup || stateOf(backup) !== 'ready' || protection === 'overdue'))
  const idle = $derived(missing.filter(({ backup }) => backup?.state !== 'creating'))

  const step = $derived.by(() => {
    if (!byName && !store && !saved.publicKey) return 'key'
    if (!byName && (!store || verdict?.state !== 'ready')) return 'store'
    if (!policy) return 'policy'
    return results.length && !missing.length && !policy.disabled ? 'done' : 'backup'
  })

  async function backUp(): Promise<void> {
    const counted = !refusal('update', 'backup_policy', tenant, saved.policy) // then the policy's keep rules apply to these backups
    const body = { store: policy?.store, policy: counted ? saved.policy : undefined, bandwidth_bytes: policy?.bandwidth_bytes }
    await inTurn(idle, atOnce, ({ vm }) => complete({ method: 'POST', path: `/v1/vms/${vm}/backup`, query: { tenant }, body }))
  }
</script>

<Flow
  title={areas.backups.setUp}
  above={{ title: texts.title, href: '/backups' }}
  steps={t.steps}
  {step}
  {reset}
  loaded={stores.loaded && policies.loaded && backups.loaded && !!(verdicts.status ?? verdicts.problem)}
  problem={verdicts.problem ?? policies.problem ?? (step === 'backup' ? work.problem : undefined)}
>
  <Warnings warnings={warning ? [warning] : []} />
  {#if step === 'key'}
    <Existing label={t.store.existing} objects={stores.items.filter(takesBackups)} choose={(name) => (saved.store = name)} />
    <KeyStep done={(publicKey) => (saved.publicKey = publicKey)} />
  {:else if step === 'store'}
    <StoreStep publicKey={saved.publicKey} {store} {verdict} created={(name) => (saved.store = name)} />
  {:else if !policy}
    <p>{t.policy.about}</p>
    <Existing label={t.policy.existing} objects={usable} choose={(name) => (saved.policy = name)} />
    <SchemaForm
      kind="backup_policy"
      {tenant}
      preset={{ name: 'daily', all_vms: true, keep_daily: 7, keep_weekly: 4, anomaly_hold_ns: 30 * 86_400e9 }}
      only={['name', 'store', 'all_vms', 'cron', 'keep_daily', 'keep_weekly', 'anomaly_hold_ns']}
      extra={byName ? {} : { store: saved.store }}
      verb={t.policy.create}
      done={({ name }) => (saved.policy = String(name))}
    />
  {:else}
    {#if policy.disabled}
      <p role="status">{t.first.disabled}</p>
    {:else if results.length}
      <p role="status">{t.first.count(results.length - missing.length, results.length, policy.store)}</p>
    {/if}
    <Card>
      <Rows
        heads={t.first.heads}
        empty={t.first.noVMs}
        rows={results.map(({ vm, backup, reason }) => [
          { text: vm, href: `/vms/${tenant}/${vm}/backups` },
          backup ? look(stateOf(backup)) : { tone: 'idle', text: t.first.waiting },
          { text: backup?.name, href: backup && `/backups/${keyOf(backup)}` },
          { text: backup?.state === 'ready' ? bytes(backup.data_bytes ?? 0) : '' },
          { text: backup?.reason ?? backup?.damage ?? reason },
        ])}
      />
    </Card>
    <div class="flow-buttons">
      {#if step === 'done'}
        <Button look="primary" href="/backups">{t.first.finish}</Button>
        {#if !byName}<Button href="/setup/alerts">{areas.alerts.setUp}</Button>{/if}
      {:else if results.length}
        <Button look="primary" busy={work.busy || !idle.length} onclick={() => work.run(backUp)}>{texts.backUp}</Button>
      {:else}
        <Button look="primary" href="/vms/new">{areas.vms.create}</Button>
      {/if}
      {#if step !== 'done'}<EditButton kind="backup_policy" object={policy} />{/if}
    </div>
  {/if}
</Flow>
