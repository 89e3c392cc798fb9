<script lang="ts">
  import { type Objects, type Problem, api, data, problemOf } from '$/api/client'
  import { moment } from '$/format'
  import Card from '$/parts/Card.svelte'
  import Copy from '$/parts/Copy.svelte'
  import Diff from '$/parts/Diff.svelte'
  import Facts from '$/parts/Facts.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import { wordsOf } from '$/parts/fields'
  import t from '$/texts/en/audit'
  import { sentenceOf } from '../overview/change'
  import { hrefOf } from '../registry'
  import { toneOf } from './journal'

  let { id }: { id: string } = $props() // of a request, or the index of a record

  let records = $state.raw<Objects['TaggedRecord'][] | undefined>()
  let problem = $state.raw<Problem | undefined>()

  $effect(() => {
    records = problem = undefined
    let current = true
    data(api.GET('/v1/audit/records/{id}', { params: { path: { id } } })).then(
      (page) => current && (records = page.items ?? []),
      (cause) => current && (problem = problemOf(cause)),
    )
    return () => void (current = false)
  })

  function href(kind: string, key: string): string | undefined {
    const [tenant, name] = key.includes('/') ? key.split('/') : [undefined, key]
    return hrefOf(kind, name ?? '', tenant)
  }
  const action = (change: Objects['Change']): string => (!change.before ? t.actions.create : !change.after ? t.actions.delete : t.actions.update)
</script>

<Page title={/^\d+$/.test(id) ? t.record(Number(id)) : id} above={{ title: t.title, href: '/audit' }}>
  {#if problem}<ProblemView {problem} />{/if}
  {#if records && !records.length}<p class="soft">{t.missing}</p>{/if}
  {#each records ?? [] as record (record.index)}
    {const said = $derived(sentenceOf(record))}
    {#snippet outcome()}<State tone={toneOf(record.code ?? 'done')} text={record.code ?? 'done'} />{record.message ? `: ${record.message}` : ''}{/snippet}
    {#snippet request()}<code>{record.request_id}</code><Copy text={record.request_id ?? ''} />{/snippet}
    {#snippet hash()}<code>{record.hash}</code>{/snippet}
    <Card title={t.record(record.index)}>
      <Facts
        facts={[
          { name: t.time, value: moment(record.time) },
          { name: t.what, value: [said.did, said.name, said.detail].join(' '), hidden: !!record.access },
          { name: t.op, value: record.op },
          { name: t.by, value: record.by, hidden: !record.by },
          { name: t.from, value: record.origin?.from, hidden: !record.origin?.from },
          { name: t.roles, value: record.origin?.roles?.join(', '), hidden: !record.origin?.roles?.length },
          { name: t.rule, value: record.origin?.rule, hidden: !record.origin?.rule },
          { name: t.control, value: record.controls?.join(', '), hidden: !record.controls?.length },
          { name: t.code, show: outcome, hidden: !!record.access },
          { name: t.request, show: request, hidden: !record.request_id },
          { name: t.hash, show: hash },
        ]}
      />
    </Card>
    {#if record.access}
      <Card title={t.requests}>
        <ul>
          {#each record.access.items ?? [] as access, i (i)}
            <li>
              <p><State tone={toneOf(access.code ?? 'done')} text={access.code ?? 'done'} /> <strong>{access.by || t.strangers}</strong> {record.subjects?.[i]?.action ?? access.verb} {access.kind} {access.object ?? ''}{access.count > 1 ? ` × ${access.count}` : ''}</p>
              <p class="soft">{[moment(access.time), access.from, access.roles?.join(', '), access.rule ?? access.reason].filter(Boolean).join(' · ')}</p>
            </li>
          {/each}
          {#each record.access.strangers ?? [] as some (some.class)}<li>{t.strangers}: {some.class} × {some.count}</li>{/each}
        </ul>
      </Card>
    {:else}
      <Card title={t.changes}>
        <ul>
          {#each record.changes ?? [] as change, i (i)}
            <li>
              <p><span title={change.kind}>{wordsOf(change.kind)}</span> {#if href(change.kind, change.key)}<a href={href(change.kind, change.key)}>{change.key}</a>{:else}<strong>{change.key}</strong>{/if} <span class="soft">{action(change)}</span></p>
              <Diff before={change.before} after={change.after} />
            </li>
          {:else}
            <li class="soft">{t.changesNone}</li>
          {/each}
        </ul>
      </Card>
    {/if}
  {/each}
</Page>

<style>
  p a {
    text-decoration: underline;
  }
  li {
    padding: 6px 0;
    overflow-wrap: anywhere;
  }
</style>
