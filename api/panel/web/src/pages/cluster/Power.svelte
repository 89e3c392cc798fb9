<script lang="ts">
  import { act } from '$/act/act.svelte'
  import type { Objects } from '$/api/client'
  import { polled } from '$/live/polled.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Field from '$/parts/Field.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Rows from '$/parts/Rows.svelte'
  import { refusal } from '$/session/can.svelte'
  import cluster from '$/texts/en/cluster'

  const t = cluster.power
  const minute = 60e9 // ns
  const refreshEvery = 3_000 // ms
  let minutes = $state(5)
  let keepHosts = $state(false)
  let changes = $state(0)
  const read = polled<Objects['ShutdownStatus']>(
    () => '/v1/cluster/shutdown',
    () => changes,
    true,
    refreshEvery,
  )
  const status = $derived(read.now)
  const rows = $derived((status?.steps ?? []).map((step) => [{ text: step.priority }, { text: step.vms?.join(', ') }]))

  function shutDown(event: SubmitEvent): void {
    event.preventDefault()
    const body = { within_ns: minutes * minute, keep_hosts: keepHosts }
    act({
      title: t.shutDown,
      verb: t.shutDown,
      done: t.started,
      danger: true,
      confirm: 'shutdown',
      steps: [{ name: cluster.title, change: { method: 'POST', path: '/v1/cluster/shutdown', body } }],
      command: () => ['cluster', 'shutdown', '--within', `${minutes}m`, ...(keepHosts ? ['--keep-hosts'] : [])],
      then: () => changes++,
    })
  }

  function resume(): void {
    act({
      title: t.resume,
      verb: t.resume,
      done: t.resumed,
      steps: [{ name: cluster.title, change: { method: 'POST', path: '/v1/cluster/resume' } }],
      command: () => ['cluster', 'resume'],
      then: () => changes++,
    })
  }
</script>

{#if read.problem}<ProblemView problem={read.problem} />{/if}
<Card title={t.title}>
  {#if status?.shutdown}
    <div class="parts">
      <p role="status">{status.shutdown.phase === 'guests' ? t.stopping : t.stopped}</p>
      <Rows heads={t.heads} {rows} empty={t.none} />
      {#each status.warnings ?? [] as warning (warning)}<p class="soft">{warning}</p>{/each}
      <div><Button look="primary" reason={refusal('drain', 'node')} onclick={resume}>{t.resume}</Button></div>
    </div>
  {:else}
    <form class="parts" onsubmit={shutDown}>
      <p>{t.about}</p>
      <Field label={t.within}>
        {#snippet children(field)}<input {...field} type="number" min="1" max="720" required bind:value={minutes} />{/snippet}
      </Field>
      <label><input type="checkbox" bind:checked={keepHosts} /> {t.keepHosts}</label>
      <div><Button type="submit" reason={refusal('drain', 'node')}>{t.shutDown}</Button></div>
    </form>
  {/if}
</Card>

<style>
  .parts {
    display: grid;
    gap: var(--space-4);
    max-width: 560px;
  }
</style>
