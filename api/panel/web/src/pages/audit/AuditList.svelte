<script lang="ts">
  import { MediaQuery } from 'svelte/reactivity'
  import { type Objects, type Problem, api, data, problemOf } from '$/api/client'
  import { moment, number } from '$/format'
  import { live } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Inputs from '$/parts/Inputs.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import Table from '$/parts/Table.svelte'
  import Time from '$/parts/Time.svelte'
  import type { Draft, Input } from '$/parts/form'
  import type { Column } from '$/parts/table'
  import { route } from '$/route.svelte'
  import t from '$/texts/en/audit'
  import parts from '$/texts/en/parts'
  import { type Line, askedOf, controls, entriesOf, isRoutine, toneOf } from './journal'

  const keptMax = 5000 // lines; the newest stay
  const page = 1000
  const phone = new MediaQuery('max-width: 720px')
  const settle = 1000 // ms after a change until the journal is read on

  const options = (texts: Record<string, string>): { value: string; label: string }[] => Object.entries(texts).map(([value, label]) => ({ value, label }))
  const inputs: Input[] = [
    { field: 'name', label: t.name, hint: t.nameHint },
    { field: 'since', label: t.since, type: 'choice', options: options(t.sinces) },
    { field: 'actor', label: t.actor, hint: t.actorHint },
    { field: 'verb', label: t.verb, hint: t.verbHint },
    { field: 'kind', label: t.kind, suggest: ['vm', 'user', 'role', 'api_key', 'secret', 'tenant', 'config', 'node', 'network', 'image', 'volume', 'session'] },
    { field: 'object', label: t.object, shown: (draft) => !!draft.kind && !!asked.object },
    { field: 'outcome', label: t.outcome, type: 'choice', options: options(t.outcomes) },
    { field: 'control', label: t.control, hint: t.controlHint, suggest: controls },
    { field: 'internal', label: t.internal, type: 'choice', options: options(t.internals) },
  ]

  // What is looked for is in the address, so that it can be kept and passed on.
  const wanted = $derived(askedOf(route.query, inputs.map(({ field }) => field)))
  const asked = $derived(Object.fromEntries(new URLSearchParams(wanted)))
  let draft = $state<Draft>({})
  $effect.pre(() => void (draft = { ...asked }))

  const narrow = $derived(phone.current)
  let searching = $state(!phone.current)
  let lines = $state.raw<Line[]>([])
  let reading = $state(false)
  let cut = $state(false)
  let problem = $state.raw<Problem | undefined>()
  let last = 0

  async function read(query: Record<string, string>, stop: AbortSignal): Promise<void> {
    reading = true
    const filter = Object.fromEntries(Object.entries(query).filter(([name, value]) => value && name !== 'since' && name !== 'internal'))
    const routine = query.internal === 'yes' || Object.keys(filter).length > 0 // a search finds everything
    try {
      for (let more = true; more && !stop.aborted; ) {
        const answer: Objects['PageTaggedRecord'] = await data(api.GET('/v1/audit', { params: { query: { ...filter, limit: page, ...(last ? { from: last } : { since: query.since || undefined }) } }, signal: stop }))
        const found = (answer.items ?? []).flatMap(entriesOf).filter((line) => routine || !isRoutine(line))
        cut ||= lines.length + found.length > keptMax
        if (found.length) lines = [...found.reverse(), ...lines].slice(0, keptMax)
        last = answer.next ? Number(answer.next) : answer.index
        more = !!answer.next
      }
      problem = undefined
    } catch (cause) {
      if (!stop.aborted) problem = problemOf(cause)
    }
    if (!stop.aborted) reading = false
  }

  $effect(() => {
    const query = asked
    const stop = new AbortController()
    let timer: ReturnType<typeof setTimeout> | undefined
    lines = []
    last = 0
    cut = false
    void read(query, stop.signal)
    const off = live.onRecord(() => {
      timer ??= setTimeout(() => {
        timer = undefined
        if (!reading && !problem) void read(query, stop.signal)
      }, settle)
    })
    return () => {
      stop.abort()
      clearTimeout(timer)
      off()
    }
  })

  function search(event: SubmitEvent): void {
    event.preventDefault()
    const query = new URLSearchParams(Object.entries($state.snapshot(draft)).filter((pair): pair is [string, string] => typeof pair[1] === 'string' && (pair[1] !== '' || pair[0] === 'since') && !(pair[0] === 'object' && !draft.kind)))
    route.go(`/audit?${query}`)
  }

  const when: Column<Line> = { id: 'time', title: t.time, value: (line) => line.time, cell: time, width: 200, minor: true }
  const who: Column<Line> = { id: 'by', title: t.actor, value: (line) => line.by || parts.cluster, width: 150, minor: true }
  const what: Column<Line> = { id: 'what', title: t.what, value: ({ action }) => `${action.did} ${action.name} ${action.detail ?? ''}`, cell: action }
  const columns = $derived<Column<Line>[]>([
    ...(narrow ? [what, who, when] : [when, who, what]), // the first one is the link
    { id: 'op', title: t.op, value: (line) => line.op, width: 170, minor: true, hidden: true },
    { id: 'outcome', title: t.outcome, value: (line) => line.outcome, cell: outcome, width: 130, minor: true },
    { id: 'from', title: t.from, value: (line) => line.from, width: 150, minor: true },
  ])
</script>

{#snippet time(line: Line)}{moment(line.time)}{/snippet}
{#snippet action(line: Line)}
  <span class={{ narrow }}>{line.action.did} <strong>{line.action.name}</strong> {line.action.detail ?? ''}</span>
  {#if narrow}<small class="narrow soft">{line.by || parts.cluster} · <Time at={line.time} /> · {line.outcome}</small>{/if}
{/snippet}
{#snippet outcome(line: Line)}<State tone={toneOf(line.outcome)} text={line.outcome} />{/snippet}

<Page title={t.title} base="/audit" tabs={[{ id: '', title: t.records }, { id: 'verify', title: t.verify }]} fill>
  {#snippet actions()}{#if narrow}<Button icon="search" aria-expanded={searching} onclick={() => (searching = !searching)}>{t.search}</Button>{/if}{/snippet}
  {#if searching}
    <form onsubmit={search}>
      <Inputs {inputs} bind:draft {problem} />
      <div class="buttons">
        <Button type="submit" look="primary" icon="search">{t.search}</Button>
        {#if route.query.size}<Button onclick={() => route.go('/audit')}>{t.reset}</Button>{/if}
      </div>
    </form>
  {/if}
  {#if problem && !Object.keys(problem.fields).length}<ProblemView {problem} />{/if}
  {#if reading && !lines.length}<p class="soft" role="status">{t.looking(number(lines.length))}</p>{/if}
  {#if cut}<p class="soft">{t.cut(number(keptMax))}</p>{/if}
  <Table name="audit" label={t.title} rows={lines} {columns} order="-time" loaded={!reading || lines.length > 0} keyOf={(line) => line.key} href={(line) => `/audit/${line.index}`}>
    {#snippet empty()}{#if !problem}<p>{t.none}</p>{/if}{/snippet}
  </Table>
</Page>

<style>
  form {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(min(100%, 150px), 1fr));
    align-items: start;
    gap: var(--space-3);
  }
  .narrow {
    display: block;
    line-height: 17px;
    text-overflow: ellipsis;
    overflow: hidden;
  }
  .buttons {
    display: flex;
    gap: var(--space-2);
    padding-top: 25px;
  }
  @media (max-width: 720px) {
    form {
      grid-template-columns: 1fr 1fr;
    }
    .buttons {
      padding-top: 0;
    }
  }
</style>
