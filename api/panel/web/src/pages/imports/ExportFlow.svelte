<script lang="ts">
  import { untrack } from 'svelte'
  import { type Objects, api, data, send } from '$/api/client'
  import { inRegion } from '$/api/region'
  import Flow from '$/flow/Flow.svelte'
  import Select from '$/flow/Select.svelte'
  import { Work, complete, remember, saveText } from '$/flow/flow.svelte'
  import { bytes } from '$/format'
  import { polled } from '$/live/polled.svelte'
  import { follow } from '$/live/store.svelte'
  import { unresolved } from '$/live/tasks'
  import { ended } from '$/pages/tasks/task'
  import { hrefOf } from '$/pages/vms/guest'
  import { temporaryName } from '$/pages/vms/snapshotname'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Meter from '$/parts/Meter.svelte'
  import { refusal } from '$/session/can.svelte'
  import flow from '$/texts/en/flow'
  import texts from '$/texts/en/imports'

  let { vm }: { vm: Objects['VM'] } = $props()

  const t = texts.export
  const label = 'export-of' // of the temporary images, so that any browser finds them
  const { id = '', name, tenant = 'default' } = untrack(() => vm)
  const path = `/v1/vms/${name}`
  const query = { tenant }
  const queryFor = (snapshot: string): Record<string, string> => (snapshot ? { tenant, snapshot } : query)
  const { saved, reset } = remember(`export/${id}`, tenant, {
    snapshot: '',
    temporary: '', // the snapshot of a running VM
    begun: false,
    fetched: [] as string[],
    finished: false,
  })
  const images = follow('image')
  const tasks = follow('task', unresolved)
  const snapshots = follow('snapshot')
  const work = new Work()

  const ready = $derived(snapshots.items.filter((one) => one.vm_id === id && one.state === 'ready'))
  const snapshotNames = $derived(ready.map((one) => one.name.slice(one.name.indexOf('.') + 1)))
  const copies = $derived(images.items.filter((one) => one.tenant === tenant && one.name.startsWith('export-') && one.labels?.[label] === id))
  const task = $derived(
    tasks.items.find((one) => one.object === `${tenant}/${name}` && ['template', 'snapshot'].includes(one.verb) && !ended(one)),
  )
  const snapshot = $derived(saved.snapshot || saved.temporary)
  const status = polled<Objects['ExportStatus']>(
    () => (saved.begun ? `${path}/export-manifest?${new URLSearchParams(queryFor(snapshot))}` : undefined),
    () => [copies, vm.modified],
    false,
  )
  const manifest = $derived(status.now?.manifest)
  const files = $derived([...(manifest?.images ?? []).map(({ file }) => file), t.manifest])
  const step = $derived(saved.finished ? 'done' : manifest ? 'download' : 'copy')

  async function copyDisks(): Promise<void> {
    let source = snapshot
    const needsSnapshot = !saved.snapshot && !snapshotNames.includes(source)
    if (needsSnapshot) {
      source = vm.power !== 'off' && vm.disks?.length ? await temporaryName() : ''
      saved.temporary = source
    }
    saved.begun = true
    saved.fetched = []
    if (needsSnapshot && source) await complete({ method: 'POST', path: `${path}/snapshots`, query, body: { name: source } })
    const { missing } = await data(api.GET('/v1/vms/{name}/export-manifest', { params: { path: { name }, query: queryFor(source) } }))
    for (const template of missing ?? []) {
      await complete({ method: 'POST', path: `${path}/template`, query, body: { ...template, labels: { [label]: id } } })
    }
  }

  async function cleanUp(finished: boolean): Promise<void> {
    const temporary = snapshotNames.find((one) => one === saved.temporary)
    const unused = copies
    if (temporary) await complete({ method: 'DELETE', path: `${path}/snapshots/${temporary}`, query })
    for (const image of unused) await send({ method: 'DELETE', path: `/v1/images/${image.name}`, query, ifMatch: `"${image.modified}"` })
    reset()
    saved.finished = finished
  }

  function saveManifest(): void {
    saveText(t.manifest, `${JSON.stringify(manifest, null, 2)}\n`)
    saved.fetched.push(t.manifest)
  }
</script>

<Flow
  title={t.title(name)}
  above={{ title: name, href: hrefOf(vm) }}
  steps={t.steps}
  {step}
  reset={saved.finished ? reset : undefined}
  loaded={images.loaded && snapshots.loaded && tasks.loaded}
  problem={work.problem ?? status.problem ?? images.problem}
>
  {#if saved.finished}
    <p>{t.done}</p>
    <div class="flow-buttons"><Button look="primary" href={hrefOf(vm)}>{flow.openVM}</Button></div>
  {:else}
    {#if manifest}
      <p>{t.downloadAbout}</p>
      <Card>
        <ul aria-label={texts.files}>
          {#each manifest.images ?? [] as { name: image, file, size_bytes } (file)}
            {const href = $derived(inRegion(`/v1/images/${image}/content?tenant=${tenant}`))}
            {const disk = $derived(manifest.vm.disks?.find((one) => one.image === image))}
            <li>
              <a {href} download={file} onclick={() => saved.fetched.push(file)}>{file}</a>
              <span class="soft">{t.file(disk?.name, bytes(size_bytes))}</span>
            </li>
          {/each}
          <li><Button icon="download" onclick={saveManifest}>{t.manifest}</Button></li>
        </ul>
      </Card>
      <p>{t.finishAbout}</p>
    {:else if task}
      <Card><Meter calm label={task.step ?? t.steps.copy} used={task.percent ?? 0} whole={100} text="{task.percent ?? 0} %" /></Card>
    {:else if !work.busy}
      <p>{t.about}</p>
      <div class="flow-fields">
        <Select label={t.source} hint={t.sourceHint} empty={t.current} options={snapshotNames} bind:value={saved.snapshot} />
      </div>
      {#if copies.length}<p role="status">{t.leftovers(copies.length)}</p>{/if}
    {/if}
    {const busy = $derived(work.busy || !!task)}
    <div class="flow-buttons">
      {#if manifest}
        {const reason = $derived(files.every((file) => saved.fetched.includes(file)) ? undefined : t.downloadFirst)}
        <Button look="primary" {busy} {reason} onclick={() => work.run(() => cleanUp(true))}>{t.finish}</Button>
      {:else}
        <Button look="primary" {busy} reason={refusal('create', 'image', tenant)} onclick={() => work.run(copyDisks)}>{t.copy}</Button>
      {/if}
      {#if saved.begun || copies.length}<Button {busy} onclick={() => work.run(() => cleanUp(false))}>{t.discard}</Button>{/if}
    </div>
  {/if}
</Flow>

<style>
  ul {
    display: grid;
    gap: var(--space-3);
  }
  a {
    text-decoration: underline;
  }
</style>
