<script lang="ts">
  import { type Objects, type Problem, problemOf, readProblem } from '$/api/client'
  import { inRegion } from '$/api/region'
  import { number } from '$/format'
  import { health } from '$/frame/health.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Copy from '$/parts/Copy.svelte'
  import Facts from '$/parts/Facts.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import { can } from '$/session/can.svelte'
  import { session } from '$/session/session.svelte'
  import t from '$/texts/en/audit'
  import Repair from './Repair.svelte'

  /** One line of the answer; the last one says done. */
  interface Progress {
    records: number
    done?: boolean
    first?: number
    last?: number
    head?: string
    error?: Objects['Error']
  }

  const verify = $derived(can('verify', 'journal'))
  let progress = $state.raw<Progress | undefined>()
  let problem = $state.raw<Problem | undefined>()
  let stop = $state.raw<AbortController | undefined>()

  $effect(() => () => stop?.abort())

  async function run(): Promise<void> {
    const mine = new AbortController()
    stop = mine
    progress = { records: 0 }
    problem = undefined
    try {
      const response = await fetch(inRegion('/v1/audit/verify'), { signal: mine.signal })
      if (!response.ok || !response.body) throw await readProblem(response)
      const reader = response.body.pipeThrough(new TextDecoderStream()).getReader()
      let rest = ''
      for (let part = await reader.read(); !part.done; part = await reader.read()) {
        const lines = (rest + part.value).split('\n')
        rest = lines.pop() ?? ''
        const line = lines.findLast(Boolean)
        if (line) progress = JSON.parse(line) as Progress
      }
      if (rest) progress = JSON.parse(rest) as Progress
    } catch (cause) {
      if (!mine.signal.aborted) problem = problemOf(cause)
    }
    stop = undefined
  }
</script>

{#snippet head()}<code>{progress?.head}</code><Copy text={progress?.head ?? ''} />{/snippet}

<Page title={t.title} base="/audit" tabs={[{ id: '', title: t.records }, { id: 'verify', title: t.verify }]}>
  <Card title={t.verify}>
    <div class="all">
      <p class="soft">{t.verifyHint}</p>
      {#if problem}<ProblemView {problem} />{/if}
      <div role="status">
        {#if progress?.error}
          <State tone="bad" text={t.broken} />
          <p>{progress.error.message}</p>
        {:else if progress?.done}
          <State tone="good" text={t.verified(number(progress.records))} />
        {:else if progress && stop}
          <p>{t.verifying(number(progress.records))}</p>
          <progress max={health.status?.index} value={progress.last} aria-label={t.verify}></progress>
        {/if}
      </div>
      {#if progress?.done && progress.head}
        <Facts facts={[{ name: t.range, value: `${progress.first} – ${progress.last}` }, { name: t.head, show: head }]} />
        <p class="soft">{t.headHint}</p>
      {/if}
      {#if stop}
        <Button onclick={() => stop?.abort()}>{t.stop}</Button>
      {:else}
        <Button look="primary" icon="check" reason={verify.allowed ? undefined : verify.reason} onclick={run}>{t.verifyNow}</Button>
      {/if}
    </div>
  </Card>
  {#if session.admin}<Repair />{/if}
  <Card title={t.export}>
    <div class="all">
      <p class="soft">{t.exportHint}</p>
      <Button href={inRegion('/v1/audit/export')} download="journal.jsonl" icon="download">{t.exportFile}</Button>
    </div>
  </Card>
</Page>

<style>
  .all {
    display: grid;
    justify-items: start;
    gap: var(--space-3);
  }
  progress {
    width: min(400px, 70vw);
    accent-color: var(--accent);
  }
</style>
