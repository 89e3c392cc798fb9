<script lang="ts">
  import { type Objects, Problem } from '$/api/client'
  import { Work } from '$/flow/flow.svelte'
  import { bytes } from '$/format'
  import Button from '$/parts/Button.svelte'
  import Dialog from '$/parts/Dialog.svelte'
  import Field from '$/parts/Field.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import texts from '$/texts/en/apps'

  let { name, store, close }: { name: string; store: (body: Objects['CatalogImport']) => Promise<void>; close: () => void } = $props()

  const t = texts.catalogs
  const sizeMax = 192 << 10 // api.CatalogIndexBytesMax
  const work = new Work()
  let indexes = $state<FileList>()
  let signatures = $state<FileList>()
  const index = $derived(indexes?.[0])
  const signature = $derived(signatures?.[0])

  async function upload(): Promise<void> {
    if (!index || !signature) return
    const large = [index, signature].find((file) => file.size > sizeMax)
    if (large) throw new Problem({ code: 'invalid', message: t.tooLarge(large.name, bytes(sizeMax)) })
    const signed = new Uint8Array(await index.arrayBuffer()) // decoding it as text could change its bytes
    await store({ index: btoa(Array.from(signed, (byte) => String.fromCharCode(byte)).join('')), signature: await signature.text() })
  }
</script>

<Dialog title={t.importTitle(name)} {close}>
  <Field label={t.index}>{#snippet children(attributes)}<input {...attributes} type="file" bind:files={indexes} />{/snippet}</Field>
  <Field label={t.signature}>{#snippet children(attributes)}<input {...attributes} type="file" bind:files={signatures} />{/snippet}</Field>
  {#if work.problem}<ProblemView problem={work.problem} />{/if}
  {#snippet footer()}
    <Button onclick={close}>{texts.cancel}</Button>
    <Button look="primary" busy={work.busy} reason={index && signature ? undefined : t.chooseFiles} onclick={() => work.run(upload)}>
      {t.import}
    </Button>
  {/snippet}
</Dialog>
