<script lang="ts">
  import { type Objects, Problem, send } from '$/api/client'
  import Select from '$/flow/Select.svelte'
  import { Work } from '$/flow/flow.svelte'
  import SchemaForm from '$/form/SchemaForm.svelte'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import { type Body, bodyOf } from '$/parts/form'
  import texts from '$/texts/en/backupflows'
  import flow from '$/texts/en/flow'
  import { look } from './backup'

  interface Props {
    publicKey: string
    store?: Objects['BackupStore'] // it exists, but is not ready
    verdict?: { state: string; error?: string }
    created: (name: string) => void
  }
  let { publicKey, store, verdict, created }: Props = $props()

  const t = texts.store
  const states = follow('backup_store_state')
  const work = new Work()
  const record = $derived(store && states.get(store.name))
  const disposable = $derived(record && !record.generation && store?.recovery_keys?.includes(publicKey))
  let type = $state('directory')
  let preset = $state.raw<Body>({ name: 'backups' })
  const fields: Record<string, string[]> = {
    directory: ['name', 'url', 'node'],
    nfs: ['name', 'nfs', 'node'],
    smb: ['name', 'smb', 'credential', 'node'],
    s3: ['name', 'url', 'credential', 'region', 'lock_ns'],
  }
  const about: Record<string, string> = { directory: t.aboutDirectory, nfs: t.aboutNFS, smb: t.aboutSMB, s3: t.aboutS3 }
  const only = $derived(fields[type])

  /** A store of this flow that never opened holds nothing, so it is deleted and created again. */
  async function recreate(failed: Objects['BackupStore']): Promise<void> {
    preset = bodyOf([], {}, failed).body
    type = failed.url.startsWith('s3') ? 's3' : 'directory'
    if (failed.nfs) type = 'nfs'
    if (failed.smb) type = 'smb'
    await send({ method: 'DELETE', path: `/v1/backup_stores/${failed.name}`, ifMatch: `"${failed.modified}"` })
  }
</script>

{#if store}
  <p role="status">{store.name}: <State {...look(verdict?.state ?? 'opening')} /></p>
  {#if verdict?.error}<ProblemView problem={new Problem({ code: 'failed', message: verdict.error })} />{/if}
  {#if work.problem}<ProblemView problem={work.problem} />{/if}
  <div class="flow-buttons">
    {#if verdict?.error && disposable}
      <Button look="primary" busy={work.busy} onclick={() => work.run(() => recreate(store))}>{flow.changeSettings}</Button>
    {/if}
    <Button href="/backup-stores/{store.name}">{t.open}</Button>
  </div>
{:else}
  <div class="flow-fields"><Select label={t.type} options={t.types} bind:value={type} /></div>
  <p class="soft">{about[type]} {t.usesKey(publicKey.slice(0, 12))}</p>
  {#key type}
    <SchemaForm
      kind="backup_store"
      {preset}
      {only}
      omit={['retired_keys']}
      extra={{ recovery_keys: [publicKey] }}
      verb={t.create}
      done={({ name }) => created(String(name))}
    />
  {/key}
{/if}
