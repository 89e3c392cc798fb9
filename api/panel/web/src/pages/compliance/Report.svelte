<script lang="ts">
  import { plain } from '$/act/wording'
  import type { Objects } from '$/api/client'
  import { inRegion } from '$/api/region'
  import { polled } from '$/live/polled.svelte'
  import { follow } from '$/live/store.svelte'
  import Card from '$/parts/Card.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Rows from '$/parts/Rows.svelte'
  import Time from '$/parts/Time.svelte'
  import type { Tone } from '$/parts/tone'
  import { route } from '$/route.svelte'
  import t from '$/texts/en/compliance'

  let { standard }: { standard: string } = $props()

  const tones: Record<string, Tone> = { passed: 'good', failed: 'bad', manual: 'idle' }
  const reports = follow('compliance_report')
  const saved = $derived(route.query.get('saved'))
  const path = $derived(`/v1/compliance/report?${new URLSearchParams(saved ? { saved } : { standard })}`)
  const report = polled<Objects['ComplianceReport']>(() => path, undefined, false)
  const controls = $derived(
    (report.now?.controls ?? []).map((control) => [
      { text: control.id, href: control.audit_tag && `/audit?control=${control.audit_tag}` },
      { text: control.title },
      { text: control.status, tone: tones[control.status] },
      { text: control.evidence },
    ]),
  )
  const failed = $derived(
    (report.now?.checks ?? [])
      .filter((check) => check.status === 'failed')
      .map((check) => [check.id, check.objects?.slice(0, 5).join('; ') ?? check.evidence, plain(check.remedy ?? '')].map((text) => ({ text }))),
  )
  const history = $derived(
    reports.items
      .filter((one) => one.standard === standard)
      .sort((a, b) => b.name.localeCompare(a.name))
      .map((one) => [
        { text: one.name, href: `/compliance/${standard}?saved=${one.name}` },
        ...Object.keys(tones).map((status) => ({ text: String(one.controls?.filter((control) => control.status === status).length) })),
      ]),
  )
</script>

{#if report.problem}
  <ProblemView problem={report.problem} />
{:else if report.now}
  <p class="soft">{report.now.notice}</p>
  <p>
    <Time at={report.now.time} /> · {t.download}
    {#each ['html', 'csv', 'json'] as format (format)}
      <a href={inRegion(`${path}&format=${format}`)} download>{format.toUpperCase()}</a>
    {/each}
  </p>
  <Card title={report.now.title}><Rows heads={t.controlHeads} rows={controls} empty="" /></Card>
  <!-- A report is a stored document, so its remedies keep their commands. -->
  <Card title={t.failed}><div data-details><Rows heads={t.failedHeads} rows={failed} empty={t.noneFailed} /></div></Card>
{:else}
  <p class="soft" role="status">{t.loading}</p>
{/if}
<Card title={t.saved}><Rows heads={t.savedHeads} rows={history} empty={t.noneSaved} /></Card>

<style>
  a {
    margin-right: var(--space-2);
    text-decoration: underline;
  }
</style>
