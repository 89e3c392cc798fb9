<script lang="ts">
  import { type Objects, Problem, send } from '$/api/client'
  import Select from '$/flow/Select.svelte'
  import { Work } from '$/flow/flow.svelte'
  import SchemaForm from '$/form/SchemaForm.svelte'
  import type { Overrides } from '$/form/tailor'
  import { followConditions } from '$/live/conditions.svelte'
  import { follow } from '$/live/store.svelte'
  import Mounts from '$/pages/storage/Mounts.svelte'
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
  const health = followConditions({ kind: 'backup_store' }, () => verdict?.error)
  const failure = $derived(store && health.of(store)?.find(({ code, state }) => code === 'backup_failed' && state === 'failing'))
  const work = new Work()
  const record = $derived(store && states.get(store.name))
  const disposable = $derived(record && !record.generation && store?.recovery_keys?.includes(publicKey))
  let type = $state('directory')
  const lock = 7 * 86_400e9
  let preset = $state.raw<Body>({ name: 'backups', lock_ns: lock })
  const fields: Record<string, string[]> = {
    directory: ['name', 'url', 'node', 'lock_ns'],
    nfs: ['name', 'nfs', 'lock_ns'],
    smb: ['name', 'smb', 'credential', 'lock_ns'],
    s3: ['name', 'url', 'credential', 'region', 'lock_ns', 'scrub_every'],
  }
  const about: Record<string, string> = { directory: t.aboutDirectory, nfs: t.aboutNFS, smb: t.aboutSMB, s3: t.aboutS3 }
  const only = $derived(fields[type])
  const foreign: Record<string, string[]> = {
    directory: ['nfs', 'smb', 'mount_options', 'credential', 'prune_credential', 'region'],
    nfs: ['smb', 'credential', 'prune_credential', 'region'],
    smb: ['nfs', 'prune_credential', 'region'],
    s3: ['nfs', 'smb', 'mount_options'],
  }
  const required = { required: true }
  const overrides: Record<string, Overrides> = {
    directory: { url: { ...required, ...t.fields.path } },
    nfs: { nfs: required, url: t.fields.mountPoint },
    smb: { smb: required, url: t.fields.mountPoint, credential: { ...required, ...t.fields.login } },
    s3: { url: { ...required, ...t.fields.bucket }, credential: t.fields.accessKey },
  }

  function setType(next: string): void {
    type = next
    // The settings of a store that failed do not fit another type, and not every bucket has object lock.
    preset = { name: preset.name, lock_ns: next === 's3' ? undefined : lock }
  }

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
  {const source = $derived(store.nfs ?? store.smb)}
  <p role="status">{store.name}: <State {...look(verdict?.state ?? 'opening')} /></p>
  {#if failure}<ProblemView problem={new Problem({ code: 'failed', message: failure.reason, message_hint: failure.hint })} />{/if}
  {#if source}<Mounts path="/v1/backup_stores/{store.name}" {source} />{/if}
  {#if work.problem}<ProblemView problem={work.problem} />{/if}
  <div class="flow-buttons">
    {#if verdict?.error && disposable}
      <Button look="primary" busy={work.busy} onclick={() => work.run(() => recreate(store))}>{flow.changeSettings}</Button>
    {/if}
    <Button href="/backup-stores/{store.name}">{t.open}</Button>
  </div>
{:else}
  <div class="flow-fields"><Select label={t.type} options={t.types} bind:value={() => type, setType} /></div>
  <p class="soft">{about[type]} {t.usesKey(publicKey.slice(0, 12))}</p>
  {#key type}
    <SchemaForm
      kind="backup_store"
      {preset}
      {only}
      omit={['retired_keys', ...(foreign[type] ?? [])]}
      overrides={overrides[type]}
      extra={{ recovery_keys: [publicKey] }}
      verb={t.create}
      done={({ name }) => created(String(name))}
    />
  {/key}
{/if}
