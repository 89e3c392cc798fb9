<script lang="ts">
  import CreateButton from '$/form/CreateButton.svelte'
  import { follow } from '$/live/store.svelte'
  import Card from '$/parts/Card.svelte'
  import Page from '$/parts/Page.svelte'
  import Rows from '$/parts/Rows.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/compliance'
  import Findings from './Findings.svelte'
  import Report from './Report.svelte'
  import { pairs } from './compliance'

  let { standard = '' }: { standard?: string } = $props()

  const rules = follow('compliance_rule')
  const standards = $derived(refusal('list', 'compliance_report') ? [] : Object.entries(t.standards))
  const rows = $derived(
    rules.items.map((rule) => [
      { text: rule.name, href: `/compliance/rules/${rule.name}` },
      { text: pairs(rule.vms).join(', ') || t.allVMs },
      { text: [...(rule.require ?? []), ...(typeof rule.max_score === 'number' ? [t.scoreUpTo(rule.max_score)] : [])].join(', ') },
      { text: rule.require_labels?.join(', ') },
      { text: rule.enforce ?? 'report' },
    ]),
  )
</script>

<Page title={t.title} base="/compliance" tabs={[{ id: '', title: t.rules }, ...standards.map(([id, title]) => ({ id, title }))]}>
  {#snippet actions()}
    <CreateButton kind="compliance_rule" />
  {/snippet}
  {#if standard}
    <Report {standard} />
  {:else}
    <Card title={t.rules}><Rows heads={[t.name, t.vms, t.require, t.requireLabels, t.enforce]} {rows} empty={t.noRules} /></Card>
    <Findings />
  {/if}
</Page>
