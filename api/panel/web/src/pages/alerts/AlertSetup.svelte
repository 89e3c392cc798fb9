<script lang="ts">
  import Existing from '$/flow/Existing.svelte'
  import Flow from '$/flow/Flow.svelte'
  import Select from '$/flow/Select.svelte'
  import { Work, complete, remember } from '$/flow/flow.svelte'
  import SchemaForm from '$/form/SchemaForm.svelte'
  import { followConditions } from '$/live/conditions.svelte'
  import { follow } from '$/live/store.svelte'
  import { endpointOf } from '$/pages/destinations/endpoint'
  import Button from '$/parts/Button.svelte'
  import Warnings from '$/parts/Warnings.svelte'
  import { refusal } from '$/session/can.svelte'
  import texts from '$/texts/en/alerts'
  import areas from '$/texts/en/areas'
  import destinations from '$/texts/en/destinations'
  import flow from '$/texts/en/flow'
  import { matchText } from './alert'

  const t = texts.setup
  const commonFields: Record<string, string[]> = {
    mail: ['url', 'from', 'to', 'user', 'secret', 'plaintext'],
    slack: ['url'],
    teams: ['url'],
    pagerduty: ['secret'],
    plugin: ['plugin'],
  }
  const fieldsOf = (type: string): string[] => ['name', ...(commonFields[type] ?? ['url', 'secret'])]

  // accepted and arrived are revisions of the receiver, so that an edit needs a new test.
  const { saved, reset } = remember('alerts', '', { type: 'mail', receiver: '', accepted: 0, arrived: 0 })
  const receivers = follow('receiver')
  const routes = follow('alert_route')
  const test = new Work()
  const receiverHealth = followConditions({ kind: 'receiver' }, () => [receivers.items, test.busy])
  const routeHealth = followConditions({ kind: 'alert_route', all: true }, () => routes.items)
  let editing = $state(false)
  let allowing = $state(false)
  let written = 0 // the revision of the last save, which the list may not have yet

  const receiver = $derived(receivers.get(saved.receiver))
  const failure = $derived(receiver && receiverHealth.of(receiver)?.find(({ state }) => state === 'failing'))
  const own = $derived(routes.items.filter((route) => route.to?.includes(saved.receiver)))
  const working = $derived(own.filter((route) => routeHealth.of(route)?.[0]?.state === 'ok'))
  const routeProblems = $derived(own.flatMap((route) => routeHealth.of(route) ?? []).map(({ reason }) => reason))

  const step = $derived.by(() => {
    if (!receiver || editing) return 'receiver'
    if (failure || saved.arrived !== receiver.modified) return 'test'
    return working.length ? 'done' : 'route'
  })

  async function sendTest(): Promise<void> {
    const revision = Math.max(receiver?.modified ?? 0, written)
    saved.accepted = 0
    await complete({ method: 'POST', path: `/v1/receivers/${saved.receiver}/test` })
    saved.accepted = revision
  }

  function use(name: unknown, revision: unknown = 0): void {
    written = Number(revision)
    saved.receiver = String(name)
    editing = false
    allowing = false
    test.problem = undefined
  }
</script>

<Flow
  title={areas.alerts.setUp}
  above={{ title: texts.title, href: '/alerts' }}
  steps={t.steps}
  {step}
  {reset}
  loaded={receivers.loaded && routes.loaded}
  problem={receivers.problem ?? routes.problem ?? routeHealth.problem ?? (receiver && test.problem)}
>
  {#if !receiver}
    <Existing label={t.existing} objects={receivers.items} choose={use} />
    <div class="flow-fields"><Select label={t.type} options={t.types} bind:value={saved.type} /></div>
    <p class="soft">{t.hints[saved.type]}</p>
    {#key saved.type}
      {const overrides = $derived({ url: { required: saved.type !== 'pagerduty', help: undefined } })}
      <SchemaForm kind="receiver" only={fieldsOf(saved.type)} {overrides} extra={{ type: saved.type }} verb={t.create} done={({ name, modified }) => use(name, modified)} />
    {/key}
  {:else if editing}
    <SchemaForm kind="receiver" object={receiver} only={fieldsOf(receiver.type)} done={({ name, modified }) => use(name, modified)} />
    <div class="flow-buttons"><Button onclick={() => (editing = false)}>{flow.back}</Button></div>
  {:else if allowing}
    {const preset = $derived({ name: receiver.name, address: endpointOf(receiver.url), allow_http: receiver.url?.startsWith('http:') || undefined })}
    <p class="soft">{destinations.about}</p>
    <SchemaForm kind="destination" {preset} verb={destinations.save} done={() => use(saved.receiver)} />
    <div class="flow-buttons"><Button onclick={() => (allowing = false)}>{flow.back}</Button></div>
  {:else if step === 'test'}
    {const accepted = $derived(saved.accepted === receiver.modified && !failure)}
    <p role="status">{accepted ? t.accepted(receiver.name) : t.testAbout(receiver.name)}</p>
    <Warnings warnings={failure && !test.problem ? [failure.hint ?? failure.reason] : []} />
    <div class="flow-buttons">
      <Button look={accepted ? 'plain' : 'primary'} busy={test.busy} onclick={() => test.run(sendTest)}>{texts.test}</Button>
      {#if accepted}<Button look="primary" onclick={() => (saved.arrived = saved.accepted)}>{t.arrived}</Button>{/if}
      <Button onclick={() => (editing = true)}>{flow.changeSettings}</Button>
      {#if failure || test.problem}
        <Button reason={refusal('create', 'destination')} onclick={() => (allowing = true)}>{destinations.allow}</Button>
      {/if}
    </div>
  {:else if step === 'route'}
    <p>{t.routeAbout(receiver.name)}</p>
    <Warnings warnings={routeProblems} />
    {#if own.length && !routeProblems.length}
      <p role="status">{t.checking}</p>
    {:else}
      {#key own[0]?.modified}
        <SchemaForm
          kind="alert_route"
          object={own[0]}
          preset={own[0] ? undefined : { name: receiver.name, to: [receiver.name] }}
          only={['name', 'match', 'repeat_ns']}
          omit={['to']}
          verb={t.saveRoute}
          done={() => routes.read()}
        />
      {/key}
    {/if}
  {:else}
    {#each working as route (route.name)}<p>{t.done(route.name, matchText(route), receiver.name)}</p>{/each}
    <div class="flow-buttons"><Button look="primary" href="/alerts/routing">{t.finish}</Button></div>
  {/if}
</Flow>
