<script lang="ts">
  import { plain } from '$/act/wording'
  import type { Objects } from '$/api/client'
  import { polled } from '$/live/polled.svelte'
  import Button from '$/parts/Button.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import Table from '$/parts/Table.svelte'
  import Warnings from '$/parts/Warnings.svelte'
  import type { Column } from '$/parts/table'
  import { route } from '$/route.svelte'
  import { settings } from '$/settings.svelte'
  import t from '$/texts/en/vulnerabilities'
  import { reportHref } from './scan'
  import { fixOf, rank, rated, searchHref, worstOf } from './score'

  type Status = Objects['VulnStatus']

  let { revision }: { revision: string } = $props()

  const cve = $derived(route.query.get('cve') ?? '')
  let typed = $derived(cve)
  const query = $derived(new URLSearchParams({ ...(cve && { cve }), ...(settings.tenant && { tenant: settings.tenant }) }))
  const list = polled<Objects['VulnList']>(() => `/v1/vulnerabilities?${query}`, () => revision)
  const items = $derived(list.now?.items ?? [])
  const unchecked = $derived(list.now?.unknown ?? [])
  const unreachable = $derived(list.now?.unreachable?.length ? [t.unreachable(list.now.unreachable)] : [])

  // A search shows the score of that CVE, because an object with an unfixed or accepted one may have the score 0.
  const scoreOf = (row: Status) => (cve ? worstOf((row.findings ?? []).map((one) => one.score)) : row.score)

  function detailsOf(row: Status): string | undefined {
    if (!row.findings?.length) return row.reason ? plain(row.reason) : row.worst
    const packages = new Set(row.findings.map((one) => `${one.package} ${one.version} → ${fixOf(one)}`))
    const accepted = row.findings.every((one) => one.accepted) && row.findings[0]?.accepted
    return [...packages, ...(accepted ? [t.accepted(accepted.until, accepted.reason)] : [])].join('; ')
  }

  const columns: Column<Status>[] = [
    { id: 'name', title: t.name, value: (row) => row.name, width: 150 },
    { id: 'kind', title: t.kind, value: (row) => t.kinds[row.kind], width: 70 },
    { id: 'tenant', title: t.tenant, value: (row) => row.tenant, width: 100, minor: true },
    { id: 'score', title: t.score, value: (row) => rank(scoreOf(row)), cell: score, width: 130, measured: true },
    { id: 'os', title: t.os, value: (row) => row.os, width: 150, minor: true, roomy: true },
    { id: 'fixable', title: t.fixable, value: (row) => row.counts?.fixable, width: 80, end: true, minor: true },
    { id: 'details', title: t.details, value: detailsOf, cell: details, minor: true },
  ]

  function search(event: SubmitEvent): void {
    event.preventDefault()
    route.go(searchHref(typed.trim()))
  }
</script>

{#snippet score(row: Status)}
  {#if cve && scoreOf(row) === 0}<State tone="warn" text={t.affected} />{:else}<State {...rated(scoreOf(row), row.unchecked)} />{/if}
{/snippet}
{#snippet details(row: Status)}<span title={detailsOf(row)}>{detailsOf(row)}</span>{/snippet}

<form role="search" onsubmit={search}>
  <input class="plain" aria-label={t.cve} placeholder={t.cve} spellcheck="false" bind:value={typed} />
  <Button type="submit" icon="search">{t.search}</Button>
  {#if cve}<Button href="/vulnerabilities">{t.showAll}</Button>{/if}
  <p role="status">{cve && list.now ? t.searched(cve, items.length, unchecked.length) : ''}</p>
</form>
<Warnings warnings={[...unreachable, ...(list.now?.warnings ?? [])]} />
{#if list.problem}
  <ProblemView problem={list.problem} />
{:else}
  <Table
    name="vulnerabilities"
    label={t.scores}
    rows={[...items, ...unchecked]}
    {columns}
    order="-score"
    loaded={!!list.now}
    keyOf={reportHref}
    href={reportHref}
    textOf={(row) => rated(scoreOf(row), row.unchecked).text}
  >
    {#snippet empty()}<p>{cve ? t.noneAffected : t.none}</p>{/snippet}
  </Table>
{/if}

<style>
  form {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: var(--space-2);
  }
  input {
    width: 200px;
  }
</style>
