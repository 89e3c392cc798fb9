<script lang="ts">
  import { plain } from '$/act/wording'
  import { type Objects, readProblem } from '$/api/client'
  import { inRegion } from '$/api/region'
  import { Work, saveText } from '$/flow/flow.svelte'
  import { moment } from '$/format'
  import { polled } from '$/live/polled.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import Missing from '$/parts/Missing.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Rows, { type Cell } from '$/parts/Rows.svelte'
  import State from '$/parts/State.svelte'
  import Warnings from '$/parts/Warnings.svelte'
  import t from '$/texts/en/vulnerabilities'
  import { type Scanned, reportPath, scan, scanRefusal } from './scan'
  import { fixOf, rated, searchHref } from './score'

  // The Vulnerabilities tab of an image, a VM or a node.
  let object: Scanned = $props()

  const findingsMax = 100 // a kernel alone can have thousands
  const namesMax = 3
  const scanning = new Work()
  const saving = new Work()
  let scans = $state(0)
  let filter = $state('')
  const answer = polled<Objects['VulnReport']>(() => reportPath(object), () => scans)
  const report = $derived(answer.now)
  const problem = $derived(scanning.problem ?? saving.problem)
  const matching = $derived(
    (report?.findings ?? []).filter((one) =>
      [one.id, one.advisory, one.package, one.binaries, one.severity].join().toLowerCase().includes(filter.trim().toLowerCase()),
    ),
  )

  const few = (names: string[]): string => names.slice(0, namesMax).join(', ') + (names[namesMax] ? ` ${t.more(names.length - namesMax)}` : '')

  const upgradeCells = (one: Objects['VulnUpgrade']): Cell[] => [
    { text: few(one.binaries ?? [one.package]) },
    { text: one.version },
    { text: fixOf(one) },
    rated(one.score),
    { text: few(one.ids ?? []) },
  ]

  const findingCells = ({ exploited, accepted, ...one }: Objects['VulnFinding']): Cell[] => [
    { text: one.id, href: searchHref(one.id) },
    { text: one.package },
    { text: fixOf(one) },
    { text: one.severity },
    { text: [exploited && t.exploited, accepted && t.accepted(accepted.until, accepted.reason)].filter(Boolean).join(' ') },
  ]

  async function scanNow(): Promise<void> {
    await scanning.run(() => scan(object))
    scans++
  }

  // A plain link would hide the reason when the node with the inventory is unreachable.
  async function saveSBOM(): Promise<void> {
    const file = `${object.name}.cdx.json`
    const response = await fetch(inRegion(reportPath(object, '/sbom')))
    if (!response.ok) throw await readProblem(response)
    saveText(file, await response.text())
  }
</script>

{#snippet score()}<State {...rated(report?.score, report?.unchecked)} />{/snippet}

<div class="buttons">
  <Button icon="search" busy={scanning.busy} reason={scanRefusal(object)} onclick={scanNow}>{scanning.busy ? t.scanning : t.scan}</Button>
  <Button icon="download" busy={saving.busy} reason={report?.packages ? undefined : t.noInventory} onclick={() => saving.run(saveSBOM)}>
    {t.sbom}
  </Button>
</div>
{#if problem}<ProblemView {problem} />{/if}
{#if report}
  {const { counts, omitted = 0 } = $derived(report)}
  <Warnings warnings={report.warnings ?? []} />
  <Card>
    <Facts
      facts={[
        { name: t.score, show: score },
        { name: t.reason, value: report.reason && plain(report.reason) },
        { name: t.worst, value: report.worst },
        { name: t.findings, value: counts && t.counts(counts.fixable, counts.unfixed, counts.exploited) },
        { name: t.os, value: report.os },
        { name: t.kernel, value: report.kernel },
        { name: t.packages, value: report.packages },
        { name: t.scanned, value: report.scanned_at && moment(report.scanned_at) },
      ].filter((fact) => fact.show || fact.value)}
    />
    <p class="soft">{t.coverage}</p>
  </Card>
  {#if report.upgrades?.length}
    <Card title={t.upgrades}><Rows label={t.upgrades} heads={t.upgradeHeads} rows={report.upgrades.map(upgradeCells)} empty="" /></Card>
  {/if}
  {#if report.findings?.length}
    {const rows = $derived(matching.slice(0, findingsMax).map(findingCells))}
    <Card title={t.findings}>
      {#snippet more()}<input class="plain" aria-label={t.filter} placeholder={t.filter} bind:value={filter} />{/snippet}
      <Rows label={t.findings} heads={t.findingHeads} {rows} empty={t.noMatch} />
      {#if matching.length + omitted > rows.length}<p class="soft">{t.firstOf(rows.length, matching.length + omitted)}</p>{/if}
    </Card>
  {/if}
{:else}
  <Missing loaded={false} problem={answer.problem} />
{/if}

<style>
  .buttons {
    display: flex;
    gap: var(--space-2);
  }
  p {
    margin-top: var(--space-3);
  }
  input {
    width: 200px;
  }
</style>
