<script lang="ts">
  import { goBack } from '$/act/undo'
  import { type Objects, type Problem, api, data, problemOf } from '$/api/client'
  import { moment } from '$/format'
  import { live } from '$/live/store.svelte'
  import t from '$/texts/en/parts'
  import Button from './Button.svelte'
  import Diff from './Diff.svelte'
  import ProblemView from './ProblemView.svelte'
  import Time from './Time.svelte'
  import { actorOf } from './actor'
  import { wordsOf } from './fields'

  interface Props {
    kind: string
    name: string
    tenant?: string
    fixed?: boolean // the cluster reports it: nobody can revert it
  }
  let { kind, name, tenant, fixed = false }: Props = $props()

  const size = 50
  let items = $state.raw<Objects['HistoryItem'][]>([])
  let next = $state('')
  let loaded = $state(false)
  let problem = $state.raw<Problem | undefined>()

  async function read(before?: number): Promise<void> {
    try {
      const page = await data(api.GET('/v1/history/{kind}/{name}', { params: { path: { kind, name }, query: { tenant, limit: size, before, parts: true } } }))
      items = before ? [...items, ...(page.items ?? [])] : (page.items ?? [])
      next = page.next ?? ''
      problem = undefined
    } catch (cause) {
      problem = problemOf(cause)
    }
    loaded = true
  }

  $effect(() => {
    const key = tenant ? `${tenant}/${name}` : name
    void read()
    return live.onRecord((record) => {
      if (record.changes?.some((change) => change.kind === kind && change.key === key)) void read()
    })
  })

  function titleOf({ action, subject }: Objects['HistoryItem']): string {
    const title = t.history.actions[action] ?? action
    if (!subject?.name) return title
    if (subject.former_name) return t.history.renamed(wordsOf(subject.kind), subject.former_name, subject.name)
    const own = subject.kind === kind && subject.key?.split('/').pop() === name
    return own ? title : t.history.along(title, wordsOf(subject.kind), subject.name)
  }

  function revert(item: Objects['HistoryItem']): void {
    goBack([{ kind, name, tenant, to: item.index }], { title: t.history.revertTitle(name), about: t.history.revertAbout(moment(item.time)), verb: t.history.revert, done: t.history.reverted(name) })
  }
</script>

{#if problem}<ProblemView {problem} retry={() => read()} />{/if}
{#if loaded && !problem && !items.length}<p class="soft">{t.history.none}</p>{/if}
<ol>
  {#each items as item, i (item.index)}
    <li>
      <div class="head">
        <strong>{titleOf(item)}</strong>
        <span class="soft"><Time at={item.time} />{item.by ? ` ${t.history.by} ${actorOf(item.by)}` : ''}</span>
        <span class="faint number">{t.history.index(item.index)}</span>
        <span class="space"></span>
        {#if !fixed && i > 0}<Button look="quiet" icon="history" onclick={() => revert(item)}>{t.history.revert}</Button>{/if}
      </div>
      {#if item.action === 'update'}<Diff before={item.before} after={item.after} />{/if}
      {#each item.parts ?? [] as part (part.kind + part.key)}
        <p class="soft">{wordsOf(part.kind)}</p>
        <Diff before={part.before ?? {}} after={part.after ?? {}} />
      {/each}
      {#if item.parts_more}<p class="soft">{t.history.moreParts(item.parts_more)}</p>{/if}
    </li>
  {/each}
</ol>
{#if next}<Button onclick={() => read(items.at(-1)?.index)}>{t.history.older}</Button>{/if}

<style>
  li {
    padding: var(--space-3) 0;
    border-bottom: 1px solid var(--line);
  }
  li:first-child {
    padding-top: 0;
  }
  li:last-child {
    padding-bottom: 0;
    border-bottom: 0;
  }
  .head {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 0 var(--space-2);
    min-height: var(--control);
  }
  .space {
    flex: 1;
  }
</style>
