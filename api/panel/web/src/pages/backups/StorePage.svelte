<script lang="ts">
  import { type Chosen, act } from '$/act/act.svelte'
  import ObjectButtons from '$/form/ObjectButtons.svelte'
  import { bytes, moment } from '$/format'
  import { follow } from '$/live/store.svelte'
  import Mounts from '$/pages/storage/Mounts.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import State from '$/parts/State.svelte'
  import { route } from '$/route.svelte'
  import { can, refusal } from '$/session/can.svelte'
  import { settings } from '$/settings.svelte'
  import t from '$/texts/en/backups'
  import texts from '$/texts/en/stores'
  import Unassigned from './Unassigned.svelte'
  import { look, maintain, span, takesBackups } from './backup'
  import { followStatus } from './status.svelte'

  let { name, tab = '' }: { name: string; tab?: string } = $props()

  const [stores, states] = [follow('backup_store'), follow('backup_store_state')]
  const s = $derived(states.get(name))
  const verdicts = followStatus(() => settings.tenant || '*')
  const verdict = $derived(verdicts.status?.stores?.find((store) => store.store === name))
  const error = $derived(verdict?.error ?? s?.error)
  const reason = $derived(refusal('update', 'backup_store', undefined, name))
  const mayAssign = $derived(can('update', 'backup_store', undefined, name).allowed)
  const when = (at: string | undefined): string => (at ? moment(at) : t.never)

  function rotate(): void {
    const body = ({ rewrite, recovery_key }: Chosen) => ({ rotate: true, rewrite: !!rewrite, recovery_key: String(recovery_key ?? '').trim() || undefined })
    act({
      title: `${texts.rotate}: ${name}`,
      about: texts.rotateAbout,
      verb: texts.rotate,
      done: `${name}: ${texts.rotated}`,
      danger: true,
      choices: [
        { name: 'rewrite', label: texts.rewrite },
        { name: 'recovery_key', label: texts.newKey, hint: texts.newKeyHint, value: '' },
      ],
      steps: [{ name, change: (chosen) => ({ method: 'POST', path: `/v1/backup_stores/${name}/maintain`, body: body(chosen) }) }],
      command: (_, { rewrite, recovery_key }) => (recovery_key ? undefined : ['backup-store', 'rotate-key', name, ...(rewrite ? ['--rewrite'] : [])]),
    })
  }

  function reset(): void {
    act({
      title: `${texts.reset}: ${name}`,
      about: texts.resetAbout,
      verb: texts.reset,
      done: `${name}: ${texts.wasReset}`,
      danger: true,
      confirm: name,
      steps: [{ name, change: { method: 'POST', path: `/v1/backup_stores/${name}/reset` } }],
      command: () => ['backup-store', 'reset', name],
    })
  }
</script>

<ObjectPage kind="backup_store" {name} {tab} above={{ title: t.title, href: '/backups/settings' }} object={stores.get(name)} list={stores} why>
  {#snippet state()}{#if verdict}<State {...look(verdict.state)} />{/if}{/snippet}
  {#snippet about(store)}{store.description ?? ''}{/snippet}
  {#snippet actions(store)}
    <Button icon="check" {reason} onclick={() => maintain('scrub', name)}>{t.verbs.scrub}</Button>
    <Button icon="delete" {reason} onclick={() => maintain('gc', name)}>{t.verbs.gc}</Button>
    {#if takesBackups(store)}<Button {reason} onclick={() => maintain('cluster_backup', name)}>{t.verbs.cluster_backup}</Button>{/if}
    <Button icon="secret" {reason} onclick={rotate}>{texts.rotate}</Button>
    {#if s?.outage}<Button icon="restart" reason={refusal('delete', 'backup_store', undefined, name)} onclick={reset}>{texts.reset}…</Button>{/if}
    <ObjectButtons kind="backup_store" object={store} then={() => route.go('/backups/settings')} />
  {/snippet}
  {#snippet children(store)}
    {#if mayAssign}<Unassigned store={name} revision={s?.modified} />{/if}
    <Card>
      <Facts
        facts={[
          { name: t.problem, value: error, hidden: !error },
          { name: texts.warning, value: s?.warning, hidden: !s?.warning },
          { name: t.location, value: store.url },
          { name: t.node, value: s?.node, hidden: !s?.node },
          { name: t.used, value: bytes(s?.used_bytes ?? 0) },
          { name: t.lock, value: verdict?.lock ?? span(store.lock_ns), hidden: !store.lock_ns },
          { name: texts.bucketRetention, value: span(s?.bucket_retention_ns), hidden: !s?.bucket_retention_ns },
          { name: texts.recoveryKeys, value: s?.recipients?.join(', '), hidden: !s?.recipients },
          { name: texts.retiredKeys, value: store.retired_keys?.join(', '), hidden: !store.retired_keys },
          { name: t.generation, value: s?.generation },
          { name: t.clusterBackup, value: when(s?.cluster_backup_at) },
          { name: t.scrubEvery, value: t.scrubPeriod(store.scrub_every || '30d') },
          { name: t.scrubbed, value: when(s?.scrubbed_at) },
          { name: t.collected, value: when(s?.collected_at) },
        ]}
      />
    </Card>
    {const source = $derived(store.nfs ?? store.smb)}
    {#if source}<Mounts path="/v1/backup_stores/{name}" {source} />{/if}
  {/snippet}
</ObjectPage>
