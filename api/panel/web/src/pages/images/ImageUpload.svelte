<script lang="ts">
  import { onDestroy } from 'svelte'
  import PlannedForm from '$/act/PlannedForm.svelte'
  import { toast } from '$/act/act.svelte'
  import { flags, tenantFlag } from '$/act/flags'
  import { Work } from '$/flow/flow.svelte'
  import { bytes } from '$/format'
  import Card from '$/parts/Card.svelte'
  import Field from '$/parts/Field.svelte'
  import Inputs from '$/parts/Inputs.svelte'
  import Meter from '$/parts/Meter.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import { type Input, bodyOf, draftOf } from '$/parts/form'
  import { route } from '$/route.svelte'
  import { session } from '$/session/session.svelte'
  import t from '$/texts/en/images'
  import ImageProgress from './ImageProgress.svelte'
  import VMFileNotice from './VMFileNotice.svelte'
  import { formatInput } from './image'
  import { imageName } from './name'
  import { checksumOf } from './sha256'
  import { uploadNew, uploads } from './upload.svelte'
  import { isVMFile } from './vmfile'

  const tenant = $derived(session.tenant)
  const above = { title: t.title, href: '/images' }
  const inputs: Input[] = [
    { field: 'name', label: t.name, required: true },
    formatInput,
    { field: 'checksum', label: t.source, hint: t.form.publishedHint },
    { field: 'description', label: t.description },
  ]
  const work = new Work()

  let draft = $state(draftOf(inputs))
  let file = $state.raw<File | undefined>()
  let qcow2 = $state(false)
  let sha256 = $state('')
  let share = $state(0)
  let leaving = $state(false) // the form must not return while the next page loads
  let left = false
  onDestroy(() => (left = true))

  async function choose(event: Event & { currentTarget: HTMLInputElement }): Promise<void> {
    const chosen = event.currentTarget.files?.[0]
    const outdated = (): boolean => left || file !== chosen
    if (!draft.name || draft.name === imageName(file?.name ?? '')) draft.name = imageName(chosen?.name ?? '')
    file = chosen
    sha256 = ''
    share = 0
    work.problem = undefined
    if (!chosen) return
    const magic = String.fromCharCode(...new Uint8Array(await chosen.slice(0, 4).arrayBuffer()))
    if (outdated()) return
    qcow2 = magic === 'QFI\xfb'
    const sum = await checksumOf(chosen, (now) => (share = outdated() ? share : now), outdated)
    if (sum) sha256 = sum
  }

  const typed = $derived(bodyOf(inputs, draft).body)
  const name = $derived(String(typed.name ?? ''))
  // The node verifies the published checksum if there is one, else the one that was computed here.
  const body = $derived({ format: qcow2 ? 'qcow2' : undefined, checksum: sha256, size_bytes: file?.size, ...typed })
  const wholeVM = $derived(!!file && isVMFile(file.name) && typed.format !== 'raw')
  const waits = $derived.by(() => {
    if (!file) return t.form.choose
    if (wholeVM) return t.form.vmFileTitle
    return sha256 ? undefined : t.form.reading
  })
  const command = $derived.by(() => {
    const { format, checksum, description } = typed
    const given = { file: file?.name, format: format === 'raw' ? format : '', checksum, description }
    return ['image', 'create', name, ...flags(given), ...tenantFlag(tenant)]
  })

  async function sendFile(revision: number): Promise<void> {
    const chosen = file
    const key = `${tenant}/${name}`
    if (!chosen) return
    await work.run(() => uploadNew(tenant, name, chosen, revision))
    if (left && work.problem) toast(`${chosen.name}: ${work.problem.message}`, { bad: true })
    // The image's page can resume an upload that was only interrupted.
    leaving = !left && (!work.problem || uploads.has(key))
    if (leaving) route.go(`/images/${key}`)
  }
</script>

{#if work.busy || leaving}
  <Page title={t.upload} {above}><ImageProgress image={{ name, tenant }} /></Page>
{:else}
  <PlannedForm
    title={t.upload}
    {above}
    change={{ method: 'POST', path: '/v1/images', query: { tenant }, body }}
    ready={!waits && !!name}
    {waits}
    fields={inputs.map(({ field }) => field)}
    verb={t.upload}
    {command}
    done={sendFile}
  >
    {#snippet children(problem)}
      {#if work.problem}<ProblemView problem={work.problem} />{/if}
      <Card>
        <div class="file">
          <Field label={t.form.file} hint={t.form.fileHint}>
            {#snippet children(attributes)}<input {...attributes} type="file" onchange={choose} />{/snippet}
          </Field>
          {#if file && !wholeVM}
            <Meter label={sha256 ? t.form.checked : t.form.reading} used={share} whole={1} text="{file.name}, {bytes(file.size)}" calm />
          {/if}
        </div>
      </Card>
      {#if wholeVM}<VMFileNotice {file} />{/if}
      <Card><div class="fields"><Inputs {inputs} bind:draft {problem} /></div></Card>
    {/snippet}
  </PlannedForm>
{/if}

<style>
  .file {
    display: grid;
    gap: var(--space-4);
  }
</style>
