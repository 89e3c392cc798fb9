<script lang="ts">
  import { act } from '$/act/act.svelte'
  import { type Change, Problem, send } from '$/api/client'
  import { Work } from '$/flow/flow.svelte'
  import { bytes } from '$/format'
  import Button from '$/parts/Button.svelte'
  import Dialog from '$/parts/Dialog.svelte'
  import Field from '$/parts/Field.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import { refusal } from '$/session/can.svelte'
  import parts from '$/texts/en/parts'
  import tls from '$/texts/en/tls'

  let { present }: { present: boolean } = $props()

  const t = tls.upload
  const path = '/v1/cluster/certificate'
  const sizeMax = 64 << 10 // api.CertificateFileBytesMax
  let work = $state.raw<Work>() // while the dialog is open
  let certificate = $state<FileList>()
  let key = $state<FileList>()
  let chain = $state<FileList>()

  function close(): void {
    work = certificate = key = chain = undefined
  }

  async function encode(file: File): Promise<string> {
    if (file.size > sizeMax) throw new Problem({ code: 'invalid', message: t.tooLarge(file.name, bytes(sizeMax)) })
    return btoa(Array.from(new Uint8Array(await file.arrayBuffer()), (byte) => String.fromCharCode(byte)).join(''))
  }

  async function review(): Promise<void> {
    const chosen = [certificate, key, chain].flatMap((list) => [...(list ?? [])])
    const change: Change = { method: 'PUT', path, body: { files: await Promise.all(chosen.map(encode)) }, hidden: ['files'] }
    await send(change, { plan: true }) // a refusal keeps this dialog and its files
    close()
    act({
      title: t.title,
      about: t.effect,
      verb: t.verb,
      done: t.done,
      steps: [{ name: '', change }],
      command: () => ['certificate', 'upload', ...chosen.map((file) => file.name)],
    })
  }

  function remove(): void {
    act({
      title: t.remove,
      about: t.removeAbout,
      verb: t.removeVerb,
      done: t.removed,
      danger: true,
      steps: [{ name: '', change: { method: 'DELETE', path } }],
      command: () => ['certificate', 'delete', 'uploaded'],
    })
  }
</script>

{#if present}<Button icon="delete" reason={refusal('update', 'config')} onclick={remove}>{t.remove}</Button>{/if}
<Button reason={refusal('update', 'config')} onclick={() => (work = new Work())}>{t.title}</Button>

{#if work}
  <Dialog title={t.title} {close}>
    <p class="soft">{t.about}</p>
    <Field label={t.certificate} hint={t.certificateHint}>
      {#snippet children(field)}<input {...field} type="file" bind:files={certificate} />{/snippet}
    </Field>
    <Field label={t.key} hint={t.keyHint}>{#snippet children(field)}<input {...field} type="file" bind:files={key} />{/snippet}</Field>
    <Field label={t.chain} hint={t.chainHint}>
      {#snippet children(field)}<input {...field} type="file" multiple bind:files={chain} />{/snippet}
    </Field>
    {#if work.problem}<ProblemView problem={work.problem} />{/if}
    {#snippet footer()}
      <Button onclick={close}>{parts.cancel}</Button>
      <Button look="primary" busy={work?.busy} reason={certificate?.length ? undefined : t.choose} onclick={() => work?.run(review)}>
        {t.review}
      </Button>
    {/snippet}
  </Dialog>
{/if}
