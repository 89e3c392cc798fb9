<script lang="ts">
  import Existing from '$/flow/Existing.svelte'
  import Flow from '$/flow/Flow.svelte'
  import { remember } from '$/flow/flow.svelte'
  import EditButton from '$/form/EditButton.svelte'
  import SchemaForm from '$/form/SchemaForm.svelte'
  import { moment } from '$/format'
  import { verdicts } from '$/live/conditions.svelte'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Conditions from '$/parts/Conditions.svelte'
  import { session } from '$/session/session.svelte'
  import areas from '$/texts/en/areas'
  import texts from '$/texts/en/recovery'
  import TargetCheck from './TargetCheck.svelte'
  import { keyOf, newestOf } from './recovery.svelte'

  const t = texts.setup
  const tenant = session.tenant
  const { saved, reset } = remember('recovery', tenant, { region: '', plan: '' })
  const regions = follow('region')
  const plans = follow('recovery_plan')
  const replications = follow('replication')
  const conditionsOf = verdicts('recovery_plan', () => replications.items)
  let obstacle = $state<string>()

  const byName = $derived(regions.problem?.status === 403) // users of a tenant cannot list regions
  const peers = $derived(regions.items.filter((region) => region.cluster_id))
  const plan = $derived(plans.get(`${tenant}/${saved.plan}`))
  const replication = $derived(plan && replications.get(keyOf(plan)))
  const point = $derived(replication && newestOf(replication))
  const conditions = $derived(plan ? conditionsOf(plan) : [])

  const step = $derived.by(() => {
    if (!plan) return saved.region || byName ? 'plan' : 'region'
    const healthy = conditions.length > 0 && conditions.every(({ state }) => state !== 'failing')
    return point?.vms && !point.partial_at && healthy ? 'done' : 'point'
  })
</script>

<Flow
  title={areas.recovery.setUp}
  above={{ title: texts.title, href: '/recovery' }}
  steps={t.steps}
  {step}
  {reset}
  loaded={regions.loaded && plans.loaded}
  problem={plans.problem ?? replications.problem ?? (byName ? undefined : regions.problem)}
>
  {#if step === 'region'}
    <p>{t.about} {peers.length ? '' : t.noRegions}</p>
    <Existing label={t.steps.region} objects={peers} choose={(name) => (saved.region = name)} />
    <div class="flow-buttons"><Button look={peers.length ? 'plain' : 'primary'} href="/regions">{t.pair}</Button></div>
  {:else if !plan}
    <SchemaForm
      kind="recovery_plan"
      {tenant}
      preset={byName ? {} : { to: [saved.region] }}
      only={['name', 'vms', 'selector', 'to', 'rpo_ns', 'strategy', 'networks']}
      waits={obstacle}
      verb={t.create}
      done={({ name }) => (saved.plan = String(name))}
    >
      {#snippet children(draft)}<TargetCheck {draft} {tenant} report={(found) => (obstacle = found)} />{/snippet}
    </SchemaForm>
  {:else}
    <p role="status">{step === 'done' ? t.done(plan.name, moment(point?.time)) : t.waiting(plan.name)}</p>
    {#if conditions.length}<Card><Conditions {conditions} /></Card>{/if}
    <div class="flow-buttons">
      <Button look={step === 'done' ? 'primary' : 'plain'} href="/recovery/{keyOf(plan)}">{t.open}</Button>
      <EditButton kind="recovery_plan" object={plan} />
    </div>
  {/if}
</Flow>
