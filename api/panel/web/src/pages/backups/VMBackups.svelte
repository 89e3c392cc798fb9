<script lang="ts">
  import type { Objects } from '$/api/client'
  import { bytes, moment } from '$/format'
  import { follow } from '$/live/store.svelte'
  import { usableStorage } from '$/pages/storage/usable.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Rows from '$/parts/Rows.svelte'
  import State from '$/parts/State.svelte'
  import { refusal } from '$/session/can.svelte'
  import areas from '$/texts/en/areas'
  import t from '$/texts/en/backups'
  import { backUpVMs } from '../vms/actions'
  import { holdCopies, keyOf, look, restore, restoreNewest, stateOf, typeOf } from './backup'
  import { followBackups } from './ofvm.svelte'
  import { restoreInPlace } from './restore'
  import { followStatus } from './status.svelte'

  let { vm }: { vm: Objects['VM'] } = $props()

  const backups = followBackups(() => vm)
  const usable = usableStorage(() => vm.tenant)
  const reason = $derived(refusal('backup', 'vm', vm.tenant, vm.name) ?? (usable.stores.length || !usable.loaded ? undefined : t.noStores))
  const mayNotRestore = $derived(refusal('restore', 'backup', vm.tenant))
  const mayNotHold = $derived(refusal('delete', 'backup', vm.tenant))
  const held = $derived(backups.items.some((b) => b.held_at || b.anomaly))

  const verdicts = followStatus(() => vm.tenant ?? '')
  const verdict = $derived(verdicts.status?.vms?.find((s) => s.vm === vm.name))
</script>

{#if backups.problem}<ProblemView problem={backups.problem} />{/if}
{#if verdict}
  <Card title={t.protection}>
    {#snippet more()}
      {#if !verdict.policies?.length}<Button href="/setup/backups">{areas.backups.setUp}</Button>{/if}
    {/snippet}
    <p><State {...look(verdict.protection)} /> {verdict.reason ?? ''}</p>
  </Card>
{/if}
<Card title={t.title}>
  {#snippet more()}
    <div class="buttons">
      <Button icon="history" href={restoreInPlace(vm)} reason={mayNotRestore}>{areas.backups.restore}</Button>
      <Button icon="history" reason={mayNotRestore} onclick={() => restoreNewest(vm, backups.items)}>{t.restoreNewest}</Button>
      <Button reason={mayNotHold} onclick={() => holdCopies(vm, false)}>{t.hold.verb}</Button>
      {#if held || !backups.items.length}<Button reason={mayNotHold} onclick={() => holdCopies(vm, true)}>{t.endHold.verb}</Button>{/if}
      <Button icon="plus" {reason} onclick={() => backUpVMs([vm])}>{t.backUp}</Button>
    </div>
  {/snippet}
  <Rows
    heads={[t.name, t.state, t.type, t.time, t.store, t.added, '']}
    empty={t.none}
    rows={backups.items.map((b) => [
      { text: b.name, href: `/backups/${keyOf(b)}` },
      look(stateOf(b)),
      ...[typeOf(b), moment(b.time), b.store, bytes(b.added_bytes ?? 0)].map((text) => ({ text })),
      { acts: [{ icon: 'history', label: `${t.restore} ${b.name}`, reason: b.state === 'ready' ? undefined : t.notReady, run: () => restore(b, vm.name) }] },
    ])}
  />
</Card>

<style>
  .buttons {
    display: flex;
    flex-wrap: wrap;
    justify-content: end;
    gap: var(--space-2);
  }
</style>
