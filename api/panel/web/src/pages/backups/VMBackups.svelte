<script lang="ts">
  import type { Objects } from '$/api/client'
  import { bytes, moment } from '$/format'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Rows from '$/parts/Rows.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/backups'
  import { backUp, keyOf, look, newestFirst, restore, restoreNewest, stateOf } from './backup'

  let { vm }: { vm: Objects['VM'] } = $props()

  const [backups, stores] = [follow('backup'), follow('backup_store')]
  const names = $derived(stores.items.map((store) => store.name))
  const reason = $derived(refusal('backup', 'vm', vm.tenant, vm.name) ?? (names.length || stores.problem || !stores.loaded ? undefined : t.noStores))
</script>

<Card title={t.title}>
  {#snippet more()}
    <Button icon="history" reason={refusal('restore', 'backup', vm.tenant)} onclick={() => restoreNewest(vm, backups.items)}>{t.restoreNewest}</Button>
    <Button icon="plus" {reason} onclick={() => backUp(vm, names)}>{t.backUp}</Button>
  {/snippet}
  <Rows
    heads={[t.name, t.state, t.time, t.store, t.added, '']}
    empty={t.none}
    rows={newestFirst(backups.items.filter((b) => b.vm_id === vm.id)).map((b) => [
      { text: b.name, href: `/backups/${keyOf(b)}` },
      ...[look(stateOf(b)).text, moment(b.time), b.store, bytes(b.added_bytes ?? 0)].map((text) => ({ text })),
      { acts: [{ icon: 'history', label: `${t.restore} ${b.name}`, reason: b.state === 'ready' ? undefined : t.notReady, run: () => restore(b, true) }] },
    ])}
  />
</Card>
