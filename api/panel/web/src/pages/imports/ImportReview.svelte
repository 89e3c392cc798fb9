<script lang="ts">
  import Sentence from '$/act/Sentence.svelte'
  import { Problem, send } from '$/api/client'
  import { Work, preview } from '$/flow/flow.svelte'
  import { bytes } from '$/format'
  import { follow } from '$/live/store.svelte'
  import { placesOf } from '$/pages/images/image'
  import { uploadNew } from '$/pages/images/upload.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import Warnings from '$/parts/Warnings.svelte'
  import t from '$/texts/en/imports'
  import ImportOptions from './ImportOptions.svelte'
  import type { Import } from './import.svelte'

  let { source }: { source: Import } = $props()

  const outcomes = [
    { outcome: 'dropped', tone: 'bad' },
    { outcome: 'changed', tone: 'warn' },
    { outcome: 'kept', tone: 'good' },
  ] as const
  const images = follow('image')
  const replicas = follow('replica')
  const vms = follow('vm')
  const uploading = new Work()
  let attempt = $state(0)

  // The kernels and ISOs of an export must be images before it can be planned.
  const imageOf = (name: string) => images.get(`${source.tenant}/${name}`)
  const bootFiles = $derived(source.manifest?.images?.filter(({ name }) => !source.manifest?.vm.disks?.some((disk) => disk.image === name)))
  const missing = $derived(
    (bootFiles ?? []).filter(({ name, sha256 }) => {
      const image = imageOf(name)
      return image?.sha256 !== sha256 || !placesOf(image, replicas.items).some(({ state }) => state === 'ready')
    }),
  )
  const secrets = $derived(source.secretsToRepeat.filter((key) => !source.options.properties[key]))

  const planned = preview(
    () => (missing.length || !vms.loaded ? undefined : { options: source.options, attempt, vms: vms.items.length }),
    ({ options }, signal) => source.plan(options, signal),
  )
  const plan = $derived(planned.answer)

  async function uploadMissing(): Promise<void> {
    const { tenant, files } = source
    for (const { file: path, ...image } of missing) {
      const file = files.get(path)
      const existing = imageOf(image.name)
      if (!file) throw new Problem({ code: 'invalid', message: t.unreadable(path) })
      if (existing && existing.sha256 !== image.sha256) throw new Problem({ code: 'conflict', message: t.imageDiffers(image.name) })
      const created = existing ? undefined : await send({ method: 'POST', path: '/v1/images', query: { tenant }, body: image })
      await uploadNew(tenant, image.name, file, created?.index)
    }
  }
</script>

<ImportOptions {source} />
{#if missing.length}
  <p>{t.needsImages(missing.map(({ name }) => name).join(', '))}</p>
  {#if uploading.problem}<ProblemView problem={uploading.problem} />{/if}
  <div class="flow-buttons"><Button busy={uploading.busy} onclick={() => uploading.run(uploadMissing)}>{t.uploadImages}</Button></div>
{:else if planned.problem && secrets.length}
  <p role="status">{t.repeatSecrets(secrets.join(', '))}</p>
{:else if planned.problem}
  <ProblemView problem={planned.problem} retry={() => attempt++} />
{:else if plan}
  <Warnings warnings={(plan.note_details ?? []).map(({ text, hint, command }) => ({ text, hint, command }))} />
  <Card title={t.plan}>
    <p>{plan.resumes ? t.resumes(plan.vm.name) : t.creates(plan.vm.name, plan.vm.cpus, bytes(plan.vm.memory_bytes))}</p>
    {#if plan.node}<p>{t.location(plan.pool, plan.node)}</p>{/if}
    {#each outcomes as { outcome, tone } (outcome)}
      {const findings = $derived(plan.findings?.filter((finding) => finding.outcome === outcome) ?? [])}
      {#if findings.length}
        <h3><State {tone} text={t.outcomes[outcome]} /></h3>
        <ul aria-label={t.outcomes[outcome]}>
          {#each findings as { item, detail, hint }, i (i)}<li>{item}: <span class="soft"><Sentence text={detail} {hint} /></span></li>{/each}
        </ul>
      {/if}
    {/each}
  </Card>
{:else}
  <p class="soft" role="status">{t.planning}</p>
{/if}
<div class="flow-buttons">
  <Button look="primary" reason={plan ? undefined : t.noPlan} onclick={() => source.run()}>{plan?.resumes ? t.resume : t.start}</Button>
</div>

<style>
  h3 {
    margin: var(--space-4) 0 var(--space-1);
  }
</style>
