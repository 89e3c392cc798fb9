<script lang="ts">
  import type { Objects } from '$/api/client'
  import EditButton from '$/form/EditButton.svelte'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import Rows from '$/parts/Rows.svelte'
  import State from '$/parts/State.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/flags'
  import FlagTrial from './FlagTrial.svelte'
  import { defaultOf, remove, toggle } from './flag'

  let { tenant, name, tab = '' }: { tenant: string; name: string; tab?: string } = $props()

  const flags = follow('flag')
  const flag = $derived(flags.get(`${tenant}/${name}`))

  function cellsOf(rule: Objects['FlagRule'], i: number): { text?: string }[] {
    const attributes = Object.entries(rule.attributes ?? {}).map((pair) => pair.join('='))
    const percent = rule.percent === undefined ? '' : `${rule.percent}%`
    const texts = [String(i + 1), rule.tenants?.join(', '), rule.users?.join(', '), attributes.join(', '), percent, rule.variant ?? 'on']
    return texts.map((text) => ({ text }))
  }
</script>

<ObjectPage kind="flag" {name} {tenant} {tab} above={{ title: t.title, href: '/flags' }} object={flag} list={flags} why>
  {#snippet state(flag)}<State tone={flag.enabled ? 'good' : 'idle'} text={flag.enabled ? t.enabled : t.disabled} />{/snippet}
  {#snippet about(flag)}{flag.description ?? ''}{/snippet}
  {#snippet actions(flag)}
    <Button icon="power" reason={refusal('update', 'flag', tenant, name)} onclick={() => toggle(flag)}>
      {flag.enabled ? t.disable : t.enable}
    </Button>
    <EditButton kind="flag" object={flag} />
    <Button icon="delete" reason={refusal('delete', 'flag', tenant, name)} onclick={() => remove(flag)}>{t.delete}</Button>
  {/snippet}
  {#snippet children(flag)}
    <Card title={t.rules}>
      <Rows heads={[t.rule, t.tenants, t.users, t.attributes, t.percent, t.variant]} rows={(flag.rules ?? []).map(cellsOf)} empty={t.noRules} />
    </Card>
    <Card title={t.variants}>
      <Rows
        heads={[t.variant, t.value, t.default]}
        rows={Object.entries(flag.variants ?? { on: true, off: false }).map(([variant, value]) => [
          { text: variant },
          { text: JSON.stringify(value) },
          { text: variant === defaultOf(flag) ? t.yes : '' },
        ])}
        empty=""
      />
    </Card>
    <FlagTrial {tenant} {name} revision={flag.modified} />
  {/snippet}
</ObjectPage>
