<script lang="ts">
  import { saveText } from '$/flow/flow.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Field from '$/parts/Field.svelte'
  import texts from '$/texts/en/backupflows'
  import { type RecoveryKey, keyFileOf, newRecoveryKey } from './recoverykey'

  // A new key is used only after the user has shown that it was saved.
  let { done }: { done: (publicKey: string) => void } = $props()

  const t = texts.key
  const fileBytesMax = 4096
  let key = $state.raw<RecoveryKey>()
  let unsupported = $state(false)
  let mismatch = $state(false)
  let own = $state('')
  const ownValid = $derived(/^age1[a-z0-9]+$/.test(own.trim())) // so that a secret key is never sent

  newRecoveryKey().then(
    (created) => (key = created),
    () => (unsupported = true),
  )

  function download(): void {
    if (key) saveText(`debvisor-recovery-${key.publicKey.slice(0, 12)}.key`, keyFileOf(key))
  }

  async function verify(input: HTMLInputElement): Promise<void> {
    const file = input.files?.[0]
    if (!file || !key) return
    const text = await file.slice(0, fileBytesMax).text()
    mismatch = !text.includes(key.secret)
    if (!mismatch) done(key.publicKey)
  }
</script>

<p>{t.about}</p>
{#if unsupported}
  <p role="alert">{t.unsupported}</p>
{:else}
  <div class="flow-buttons"><Button look="primary" icon="download" busy={!key} onclick={download}>{t.download}</Button></div>
  <Card>
    <Field label={t.verify} hint={t.verifyHint} error={mismatch ? t.mismatch : undefined}>
      {#snippet children(attributes)}<input {...attributes} type="file" onchange={(event) => verify(event.currentTarget)} />{/snippet}
    </Field>
  </Card>
{/if}
<details open={unsupported}>
  <summary>{t.own}</summary>
  <div class="own">
    <Field label={t.publicKey} hint={t.publicKeyHint} error={own && !ownValid ? t.notPublic : undefined}>
      {#snippet children(attributes)}<input {...attributes} autocomplete="off" spellcheck="false" bind:value={own} />{/snippet}
    </Field>
    <div><Button reason={ownValid ? undefined : t.notPublic} onclick={() => done(own.trim())}>{t.useOwn}</Button></div>
  </div>
</details>

<style>
  .own {
    display: grid;
    gap: var(--space-3);
    max-width: 80ch;
    padding-top: var(--space-3);
  }
</style>
