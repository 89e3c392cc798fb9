<script lang="ts">
  import { toast } from '$/act/act.svelte'
  import { type Objects, send } from '$/api/client'
  import { Work } from '$/flow/flow.svelte'
  import { rowActions } from '$/form/actions'
  import { createHref, objectHref } from '$/form/href'
  import { moment } from '$/format'
  import { polled } from '$/live/polled.svelte'
  import { follow } from '$/live/store.svelte'
  import Card from '$/parts/Card.svelte'
  import Missing from '$/parts/Missing.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Rows, { type Cell } from '$/parts/Rows.svelte'
  import Warnings from '$/parts/Warnings.svelte'
  import { route } from '$/route.svelte'
  import { refusal } from '$/session/can.svelte'
  import texts from '$/texts/en/apps'
  import CatalogImport from './CatalogImport.svelte'

  type Status = Objects['CatalogStatus']

  const t = texts.catalogs
  const catalogs = follow('catalog')
  const work = new Work()
  let attempts = $state(0)
  let importing = $state('')
  const list = polled<Status[]>(() => '/v1/catalog-status', () => [attempts, catalogs.items])
  const warnings = $derived((list.now ?? []).flatMap((one) => [one.unusable, one.error].filter(Boolean).map((why) => `${one.name}: ${why}`)))

  async function store(name: string, verb: 'import' | 'update', body?: Objects['CatalogImport']): Promise<void> {
    const { answer } = await send<Status>({ method: 'POST', path: `/v1/catalogs/${name}/${verb}`, body }).finally(() => attempts++)
    toast(t.stored(name, answer.serial ?? 0))
    importing = ''
  }

  function actionsOf({ name, builtin, url }: Status): Cell['acts'] {
    const stored = catalogs.get(name)
    const reason = refusal('update', 'catalog', '', name)
    if (!stored) return builtin ? [{ icon: 'edit', label: t.restrict(name), reason, run: () => route.go(createHref('catalog', { name })) }] : []
    if (builtin) return rowActions('catalog', stored)
    return [
      { icon: 'restart', label: t.update(name), reason: url ? reason : t.noURL, run: () => void work.run(() => store(name, 'update')) },
      { icon: 'upload', label: t.importTitle(name), reason, run: () => (importing = name) },
      ...rowActions('catalog', stored),
    ]
  }

  const cellsOf = (one: Status): Cell[] => [
    { text: one.name, href: catalogs.get(one.name) && objectHref('catalog', one.name) },
    one.unusable ? { text: t.unusable, tone: 'bad' } : one.error ? { text: t.failing, tone: 'warn' } : { text: t.ready, tone: 'good' },
    { text: one.builtin ? t.builtin : (one.url ?? t.offline) },
    { text: one.apps },
    { text: one.serial },
    { text: moment(one.expires) },
    { acts: actionsOf(one) },
  ]
</script>

{#if work.problem}<ProblemView problem={work.problem} />{/if}
{#if list.now}
  <Card><Rows label={texts.tabs.catalogs} heads={t.heads} rows={list.now.map(cellsOf)} empty="" /></Card>
  <Warnings {warnings} />
{:else}
  <Missing loaded={false} problem={list.problem} />
{/if}
{#if importing}<CatalogImport name={importing} store={(body) => store(importing, 'import', body)} close={() => (importing = '')} />{/if}
