<script lang="ts">
  import { act } from '$/act/act.svelte'
  import EditButton from '$/form/EditButton.svelte'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import { route } from '$/route.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/compliance'
  import Exceptions from '../vulnerabilities/Exceptions.svelte'
  import Findings from './Findings.svelte'
  import { pairs } from './compliance'

  let { name, tab = '' }: { name: string; tab?: string } = $props()

  const kind = 'compliance_rule'
  const rules = follow(kind)

  function remove(revision?: number): void {
    act({
      title: t.deleteTitle(name),
      verb: t.delete,
      done: t.deleted,
      danger: true,
      steps: [{ name, change: { method: 'DELETE', path: `/v1/compliance_rules/${name}`, ifMatch: `"${revision}"` }, undo: { kind, name } }],
      command: () => ['compliance', 'rule', 'delete', name],
      then: () => route.go('/compliance'),
    })
  }
</script>

<ObjectPage {kind} {name} {tab} above={{ title: t.title, href: '/compliance' }} object={rules.get(name)} list={rules}>
  {#snippet about(rule)}{rule.description ?? ''}{/snippet}
  {#snippet actions(rule)}
    <EditButton kind="compliance_rule" object={rule} />
    <Button icon="delete" reason={refusal('delete', kind, '', name)} onclick={() => remove(rule.modified)}>{t.delete}</Button>
  {/snippet}
  {#snippet children(rule)}
    <Card>
      <Facts
        facts={[
          { name: t.vms, value: pairs(rule.vms).join(', ') || t.allVMs },
          { name: t.except, value: pairs(rule.except).join(', ') },
          { name: t.tenants, value: rule.tenants?.join(', ') || t.allTenants },
          { name: t.require, value: rule.require?.join(', ') },
          { name: t.requireLabels, value: rule.require_labels?.join(', ') },
          { name: t.maxScore, value: rule.max_score ?? undefined },
          { name: t.enforce, value: rule.enforce ?? 'report' },
          { name: t.defaultLabels, value: pairs(rule.default_labels).join(', ') },
          { name: t.autoRemedy, value: rule.auto_remedy ? t.yes : t.no },
        ]}
      />
    </Card>
    <Exceptions exceptions={rule.accept} />
    <Findings rule={name} />
  {/snippet}
</ObjectPage>
