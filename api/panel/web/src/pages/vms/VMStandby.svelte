<script lang="ts">
  import { bytes, duration, localTimes } from '$/format'
  import type { Figures } from '$/live/figures.svelte'
  import Ref from '$/pages/Ref.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import Time from '$/parts/Time.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/standby'
  import { type Standby, lookOf, lossOf, promote, sync } from './standby'

  let { status }: { status: Figures<Standby> } = $props()

  const standby = $derived(status.now)
  const may = (verb: string): string | undefined => refusal(verb, 'vm', standby?.tenant, standby?.vm)
  const span = (nanoseconds: number): string => duration(nanoseconds / 1e9)
</script>

<Card title={t.title}>
  {#snippet more()}
    {#if standby}
      <Button reason={may('migrate')} onclick={() => sync(standby)}>{t.sync}</Button>
      <Button reason={may('migrate') ?? may('stop')} onclick={() => promote(standby)}>{t.promote}</Button>
    {/if}
  {/snippet}
  {#if standby}
    {#snippet verdict()}<State {...lookOf(standby)} /><p class="soft">{localTimes(standby.reason ?? standby.obstacle ?? '')}</p>{/snippet}
    {#snippet node()}<Ref kind="node" key={standby.node ?? ''} />{/snippet}
    {#snippet synced()}<Time at={standby.synced_at} />{t.sent(bytes(standby.sent_bytes ?? 0))}{/snippet}
    {#snippet promoted()}
      {#if standby.promoted}
        {const { at, from, to, loss_ns } = $derived(standby.promoted)}
        <Time {at} />{t.moved(from, to)}{loss_ns ? t.losing(span(loss_ns)) : ''}
      {/if}
    {/snippet}
    {#snippet leftBehind()}
      {#each standby.unsaved_on ?? [] as name (name)}<div><State tone="warn" text={t.unsaved(name)} long /></div>{/each}
      {#each standby.diverged ?? [] as name (name)}<div><a href="/backups/{standby.tenant}/{name}">{name}</a></div>{/each}
    {/snippet}
    <Facts
      facts={[
        { name: t.state, show: verdict },
        { name: t.node, show: node, hidden: !standby.node },
        { name: t.loss, value: lossOf(standby) },
        { name: t.synced, show: synced, hidden: !standby.synced_at },
        { name: t.limits, value: t.limitsOf(span(standby.rpo_ns), span(standby.max_loss_ns), span(standby.wait_ns)) },
        { name: t.promoted, show: promoted, hidden: !standby.promoted },
        { name: t.leftBehind, show: leftBehind, hidden: !standby.unsaved_on?.length && !standby.diverged?.length },
      ]}
    />
  {:else if status.problem}
    <ProblemView problem={status.problem} />
  {/if}
</Card>
