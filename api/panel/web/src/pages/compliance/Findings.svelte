<script lang="ts">
  import { act } from '$/act/act.svelte'
  import { plain } from '$/act/wording'
  import type { Objects } from '$/api/client'
  import { polled } from '$/live/polled.svelte'
  import { follow } from '$/live/store.svelte'
  import Card from '$/parts/Card.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Rows, { type Cell } from '$/parts/Rows.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/compliance'
  import { pairs } from './compliance'

  type Finding = Objects['ComplianceFinding']

  let { rule = '' }: { rule?: string } = $props()

  const vms = follow('vm')
  let fixed = $state(0)
  const findings = polled<Objects['ComplianceFindings']>(() => `/v1/compliance/findings${rule && `?rule=${rule}`}`, () => fixed)
  const rows = $derived((findings.now?.items ?? []).map(cells))

  function cells(finding: Finding): Cell[] {
    const { tenant, vm, remedy, managed_by } = finding
    const reason = remedy && (managed_by ? t.managed(managed_by) : refusal('update', 'vm', tenant))
    return [
      { text: `${tenant}/${vm}`, href: `/vms/${tenant}/${vm}` },
      { text: finding.rule },
      { text: [plain(finding.missing?.join(', ') ?? '', t.requirements), finding.reasons?.join('; ')].filter(Boolean).join(': ') },
      { text: [...pairs(remedy?.labels), ...(remedy?.protected ? [t.requirements.protected] : [])].join(', ') },
      { acts: remedy ? [{ icon: 'edit', label: t.fix, reason, run: () => fix(finding) }] : [] },
    ]
  }

  function fix({ tenant, vm: name, remedy }: Finding): void {
    const vm = vms.items.find((one) => one.tenant === tenant && one.name === name)
    if (!vm) return
    const labels = { ...vm.labels }
    for (const [key, value] of Object.entries(remedy?.labels ?? {})) labels[key] ||= value
    const body = { ...vm, labels, protected: vm.protected || remedy?.protected }
    act({
      title: t.fixTitle(name),
      verb: t.fix,
      done: t.fixed,
      steps: [{ name, change: { method: 'PUT', path: `/v1/vms/${name}`, query: { tenant }, body }, undo: { kind: 'vm', name, tenant } }],
      then: () => fixed++,
    })
  }
</script>

<Card title={t.findings}>
  {#if findings.problem}<ProblemView problem={findings.problem} />{/if}
  {#if findings.now}
    <Rows heads={t.findingHeads} {rows} empty={t.noFindings} />
    {#if findings.now.total > rows.length}<p class="soft">{t.firstOf(rows.length, findings.now.total)}</p>{/if}
  {/if}
</Card>
