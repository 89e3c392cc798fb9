<script lang="ts">
  import ObjectForm from '$/act/ObjectForm.svelte'
  import { flags, tenantFlag } from '$/act/flags'
  import type { Input } from '$/parts/form'
  import { bytes } from '$/format'
  import Card from '$/parts/Card.svelte'
  import Field from '$/parts/Field.svelte'
  import Meter from '$/parts/Meter.svelte'
  import { session } from '$/session/session.svelte'
  import t from '$/texts/en/images'
  import { formatInput } from './image'
  import { checksumOf } from './sha256'
  import { upload } from './upload.svelte'

  const tenant = $derived(session.tenant)
  const inputs: Input[] = [
    { field: 'name', label: t.name, required: true },
    formatInput,
    { field: 'checksum', label: t.source, hint: t.form.publishedHint },
    { field: 'description', label: t.description },
  ]

  let file = $state.raw<File | undefined>()
  let qcow2 = $state(false)
  let sha256 = $state('')
  let share = $state(0)

  async function choose(event: Event & { currentTarget: HTMLInputElement }): Promise<void> {
    const chosen = event.currentTarget.files?.[0]
    ;[file, sha256, share] = [chosen, '', 0]
    if (!chosen) return
    const magic = String.fromCharCode(...new Uint8Array(await chosen.slice(0, 4).arrayBuffer()))
    if (file !== chosen) return
    qcow2 = magic === 'QFI\xfb'
    const sum = await checksumOf(chosen, (now) => (share = file === chosen ? now : share), () => file !== chosen)
    if (sum) sha256 = sum
  }

  // The next file, or another page, ends what is being computed.
  $effect(() => () => (file = undefined))

  // The node verifies the published checksum if there is one, else the one that was computed here.
  const written = (image: Record<string, unknown>): Record<string, unknown> => ({ format: qcow2 ? 'qcow2' : undefined, checksum: sha256, ...image })
  const more = $derived({ size_bytes: file?.size })

  function command({ name, format, checksum, description }: Record<string, any>): string[] {
    const given = { file: file?.name, format: format === 'raw' ? format : '', checksum: checksum === sha256 ? '' : checksum, description }
    return ['image', 'create', name, ...flags(given), ...tenantFlag(tenant)]
  }
</script>

<ObjectForm
  kind="image"
  title={t.upload}
  above={{ title: t.title, href: '/images' }}
  {inputs}
  {tenant}
  {written}
  {more}
  {command}
  waits={!file ? t.form.choose : sha256 ? undefined : t.form.reading}
  href={(name) => `/images/${tenant}/${name}`}
  then={(image) => file && void upload(tenant, image.name, file)}
>
  <Card>
    <div class="file">
      <Field label={t.form.file} hint={t.form.fileHint}>
        {#snippet children(attributes)}<input {...attributes} type="file" onchange={choose} />{/snippet}
      </Field>
      {#if file}<Meter label={sha256 ? t.form.checked : t.form.reading} used={share} whole={1} text={bytes(file.size)} calm />{/if}
    </div>
  </Card>
</ObjectForm>

<style>
  .file {
    display: grid;
    gap: var(--space-4);
  }
</style>
