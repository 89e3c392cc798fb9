<script lang="ts">
  import PlanView from '$/act/PlanView.svelte'
  import Same from '$/act/Same.svelte'
  import { toast } from '$/act/act.svelte'
  import { plain } from '$/act/wording'
  import { type Change, type Objects, api, data, send } from '$/api/client'
  import { Work, awaitTask, complete, preview } from '$/flow/flow.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Rows, { type Cell } from '$/parts/Rows.svelte'
  import State from '$/parts/State.svelte'
  import { route } from '$/route.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/apps'
  import { reportHref, scan } from '../vulnerabilities/scan'
  import { rated } from '../vulnerabilities/score'
  import Source from './Source.svelte'
  import { type Action, type Request, commandOf } from './request'

  interface Props {
    action: Action
    tenant: string
    name: string
    request: Request
    incomplete?: string // why the request cannot be planned yet
  }
  // Shows the plan of a request, and applies exactly that plan.
  let { action, tenant, name, request, incomplete }: Props = $props()

  type Image = Objects['AppImage']

  const permissions = { install: 'create', upgrade: 'update', remove: 'delete' }
  const work = new Work()
  let round = $state(0) // grows when the same request may have another plan
  let progress = $state<{ text: string; task?: string }>()

  function call(verb: string, digest?: string): Change {
    return { method: 'POST', path: `/v1/apps/${encodeURIComponent(name)}/${verb}`, query: { tenant }, body: { action, ...request, digest } }
  }
  const ask = async (change: Change) => (await send<Objects['AppPreview']>(change)).answer
  const scanned = (image: Image) => ({ kind: 'image', tenant, name: image.name }) // the app's tenant also finds shared images
  const unscored = (image: Image): boolean => image.score.state === 'unknown'

  const obstacle = $derived(refusal(permissions[action], 'app', tenant, action === 'install' ? '' : name) ?? incomplete)
  const planned = preview(() => (obstacle ? undefined : { change: call('preview'), round }), ({ change }) => ask(change))
  const shown = $derived(planned.answer)
  const images = $derived(shown?.images ?? [])
  const blocked = $derived(shown?.blocked && plain(shown.blocked))
  const reason = $derived(obstacle ?? (shown ? (blocked ?? (shown.unchanged ? t.unchanged : undefined)) : t.noPlan))
  const page = $derived(`/apps/${tenant}/${name}`)

  const cellsOf = (image: Image): Cell[] => [
    { text: image.name, href: image.state === 'missing' ? undefined : reportHref(scanned(image)) },
    { text: t.imageStates[image.state] },
    { text: image.signed ? t.yes : t.no },
    rated(image.score.score, image.score.unchecked),
    { text: image.score.reason ?? image.score.worst },
  ]

  async function prepareImages(): Promise<void> {
    const question = call('preview') // the user may edit the form meanwhile
    if (images.some((image) => image.state === 'missing')) await complete(call('images'))
    for (const image of (await ask(question)).images ?? []) {
      progress = { text: t.downloading(image.name), task: image.task }
      if (image.task) await awaitTask(await data(api.GET('/v1/tasks/{name}', { params: { path: { name: image.task } } })))
      progress = { text: t.scanning(image.name) }
      if (unscored(image)) await scan(scanned(image))
    }
  }

  async function prepare(): Promise<void> {
    await work.run(prepareImages)
    progress = undefined
    round++
  }

  async function submit(): Promise<void> {
    const from = route.path
    const to = action === 'remove' ? '/apps' : page
    const done = t.done[action](name)
    await work.run(() => complete(call(action, shown?.digest)))
    if (work.problem) {
      round++
      return
    }
    toast(done)
    if (route.path === from) route.go(to)
  }
</script>

<Card title={t.plan}>
  {#if obstacle}<p class="soft">{obstacle}</p>
  {:else if planned.problem}<ProblemView problem={planned.problem} retry={() => round++} />
  {:else if shown?.unchanged}<p class="soft">{t.unchanged}</p>
  {:else}
    {#if shown?.from && action === 'upgrade' && shown.from !== shown.version}<p>{t.version} {shown.from} → {shown.version}</p>{/if}
    {#if !shown?.blocked || shown.plan.changes?.length}
      <PlanView plans={shown && [{ ...shown.plan, changes: (shown.plan.changes ?? []).filter((one) => one.kind !== 'app' || !one.after) }]} />
    {/if}
    {#if images.length}<Rows label={t.images} heads={t.imageHeads} rows={images.map(cellsOf)} empty="" />{/if}
    {#if blocked}<State tone="warn" text={blocked} long />{/if}
    <Source title={t.diff} text={shown?.diff} />
    <Same command={commandOf(action, tenant, name, request)} change={call(action)} />
  {/if}
  {#if progress}<p role="status">{#if progress.task}<a href="/tasks/{progress.task}">{progress.text}</a>{:else}{progress.text}{/if}</p>{/if}
  {#if work.problem}<ProblemView problem={work.problem} />{/if}
  <div class="buttons">
    <Button look={action === 'remove' ? 'danger' : 'primary'} {reason} busy={work.busy} onclick={submit}>{t.verbs[action]}</Button>
    {#if shown?.blocked || images.some(unscored)}
      <Button icon="search" busy={work.busy} onclick={prepare}>{images.every((image) => image.state === 'ready') ? t.scan : t.prepare}</Button>
    {/if}
    <Button href={action === 'install' ? '/apps/marketplace' : page}>{t.cancel}</Button>
  </div>
</Card>

<style>
  .buttons {
    display: flex;
    flex-wrap: wrap;
    gap: var(--space-2);
    margin-top: var(--space-4);
  }
</style>
