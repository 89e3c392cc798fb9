<script lang="ts">
  import { onMount } from 'svelte'
  import { type Objects, type Problem, api, data, problemOf } from '$/api/client'
  import { localTimes } from '$/format'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Field from '$/parts/Field.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/jobs'
  import { type Job, type Run, isActive, look, perform } from './job'

  let { job, run }: { job: Job; run: Run } = $props()

  let targets = $state.raw<Objects['JobTarget'][]>([])
  let wanted = $state('')
  let text = $state('')
  let note = $state('')
  let problem = $state.raw<Problem>()
  const target = $derived(targets.find((each) => each.target === wanted) ?? targets[0])
  const labelOf = (each: Objects['JobTarget']): string => (each.target === 'any' ? (each.log_node ?? each.node ?? '') : each.target)

  let log = { target: '', offset: 0, node: '', complete: false, decoder: new TextDecoder() }
  let ended = false

  /** load reads the targets while the run is active, and the new output of the chosen one. */
  async function load(): Promise<void> {
    const [path, query] = [{ name: job.name }, { tenant: job.tenant, number: run.number }]
    if (!ended) {
      const detail = await data(api.GET('/v1/jobs/{name}/run', { params: { path, query } }))
      ;[targets, ended] = [detail.targets ?? [], !isActive(detail.run.state)]
    }
    const of = target
    if (of && of.target !== log.target) {
      ;[text, note, log] = ['', '', { target: of.target, offset: 0, node: '', complete: false, decoder: new TextDecoder() }]
    }
    for (let more = !!of?.log_node && !log.complete; more; ) {
      const [target, offset, node] = [log.target, log.offset, log.node || undefined]
      const piece = await data(api.GET('/v1/jobs/{name}/log', { params: { path, query: { ...query, target, offset, node } } }))
      text += log.decoder.decode(Uint8Array.from(atob(piece.data), (c) => c.charCodeAt(0)), { stream: true })
      ;[log.offset, log.node, note, more] = [piece.offset, piece.node ?? '', piece.note ?? note, !!piece.more]
    }
    log.complete = !!of && !isActive(of.state)
  }

  onMount(() => {
    let gone = false
    const poll = async (): Promise<void> => {
      problem = await load().then(() => undefined, problemOf)
      log.complete ||= problem?.code === 'forbidden'
      if (problem?.code !== 'forbidden') setTimeout(() => gone || void poll(), problem ? 5000 : 500)
    }
    void poll()
    return () => (gone = true)
  })
</script>

<Card title={t.run(run.number)}>
  {#snippet more()}
    {#if !isActive(run.state) && run.state !== 'done'}
      <Button icon="restart" reason={refusal('execute', 'job', job.tenant, job.name)} onclick={() => perform('retry', job, run.number)}>
        {t.verbs.retry}
      </Button>
    {/if}
  {/snippet}
  <div class="run">
    {#if targets.length > 1}
      <Field label={t.target}>
        {#snippet children(field)}
          <select {...field} value={target?.target} onchange={(event) => (wanted = event.currentTarget.value)}>
            {#each targets as each (each.id)}<option value={each.target}>{labelOf(each)}: {look(each.state).text}</option>{/each}
          </select>
        {/snippet}
      </Field>
    {/if}
    <p>
      <State {...look(target?.state ?? run.state)} />
      {localTimes((target ? [labelOf(target), t.attempt(target.attempt), target.reason] : [run.reason]).filter(Boolean).join(' · '))}
    </p>
    {#if problem}<ProblemView {problem} />{/if}
    {#if note}<p>{note}</p>{/if}
    {#if target?.log_node}
      <!-- svelte-ignore a11y_no_noninteractive_tabindex -->
      <div class="log" role="log" aria-label={t.output} tabindex="0"><pre>{text || t.noOutput}</pre></div>
    {/if}
  </div>
</Card>

<style>
  .run {
    display: grid;
    gap: var(--space-3);
  }
  p {
    display: flex;
    gap: var(--space-3);
  }
  /* The reversed column keeps the end of a growing log in view. */
  .log {
    display: flex;
    flex-direction: column-reverse;
    max-height: 360px;
    padding: var(--space-3);
    overflow: auto;
    border-radius: var(--radius);
    background: var(--sunk);
  }
  pre {
    margin: 0;
    font-family: var(--mono);
    white-space: pre-wrap;
    overflow-wrap: anywhere;
  }
</style>
