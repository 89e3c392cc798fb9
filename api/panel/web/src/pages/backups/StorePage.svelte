<script lang="ts">
  import { bytes, moment } from '$/format'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import State from '$/parts/State.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/backups'
  import { look, maintain, span } from './backup'

  let { name, tab = '' }: { name: string; tab?: string } = $props()

  const [stores, states] = [follow('backup_store'), follow('backup_store_state')]
  const s = $derived(states.get(name))
  const reason = $derived(refusal('update', 'backup_store', undefined, name))
  const when = (at: string | undefined): string => (at ? moment(at) : t.never)
</script>

<ObjectPage kind="backup_store" {name} {tab} above={{ title: t.title, href: '/backups/settings' }} object={stores.get(name)} list={stores} why>
  {#snippet state()}<State {...look(s?.error ? 'error' : !s?.generation ? 'opening' : s.epoch ? 'ready' : 'read-only')} />{/snippet}
  {#snippet about(store)}{store.description ?? ''}{/snippet}
  {#snippet actions()}
    <Button icon="check" {reason} onclick={() => maintain('scrub', name)}>{t.verbs.scrub}</Button>
    <Button icon="delete" {reason} onclick={() => maintain('gc', name)}>{t.verbs.gc}</Button>
  {/snippet}
  {#snippet children(store)}
    <Card>
      <Facts
        facts={[
          { name: t.problem, value: s?.error, hidden: !s?.error },
          { name: t.location, value: store.url },
          { name: t.node, value: s?.node, hidden: !s?.node },
          { name: t.used, value: bytes(s?.used_bytes ?? 0) },
          { name: t.lock, value: span(store.lock_ns), hidden: !store.lock_ns },
          { name: t.generation, value: s?.generation },
          { name: t.clusterBackup, value: when(s?.cluster_backup_at) },
          { name: t.scrubbed, value: when(s?.scrubbed_at) },
          { name: t.collected, value: when(s?.collected_at) },
        ]}
      />
    </Card>
  {/snippet}
</ObjectPage>
