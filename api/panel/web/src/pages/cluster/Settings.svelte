<script lang="ts">
  import type { Act } from '$/act/act.svelte'
  import type { Objects } from '$/api/client'
  import { number, valueText } from '$/format'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import FormDialog from '$/parts/FormDialog.svelte'
  import Missing from '$/parts/Missing.svelte'
  import { type Body, type Input, draftOf } from '$/parts/form'
  import { can } from '$/session/can.svelte'
  import t from '$/texts/en/cluster'
  import { builtIn } from '../access'

  const configs = follow('config')
  const config = $derived(configs.get('cluster'))
  const update = $derived(can('update', 'config'))
  let editing = $state(false)

  const special: Record<string, Partial<Input>> = {
    placement_strategy: { type: 'choice', options: Object.entries(t.strategies).filter(([value]) => value !== 'spread').map(([value, label]) => ({ value, label })) },
    cpu_baseline: { type: 'text' },
    migration_compression: { type: 'choice', options: [{ value: 'zstd', label: 'zstd' }] },
    migration_network: { type: 'text' },
    failover_off: { type: 'text' },
    factor_roles: { type: 'some', options: builtIn.map((value) => ({ value })) },
    trusted_proxies: { type: 'list' },
    origins: { type: 'list' },
    nat_allow: { type: 'list' },
  }
  const typeOf = (field: string): Input['type'] => (field.endsWith('_bytes') ? 'size' : field.endsWith('_ns') ? 'span' : 'number')
  const inputs: Input[] = Object.entries(t.fields).map(([field, label]) => {
    const standard = t.defaults[field] ?? ''
    return { field, label, type: typeOf(field), hint: special[field]?.options ? undefined : t.whenEmpty(standard), ...special[field] }
  })

  const shown = $derived(config ? draftOf(inputs, config) : {})
  function valueOf({ field, type }: Input): string {
    const stored = (config as Body | undefined)?.[field]
    if (typeof stored === 'number') return type === 'number' ? number(stored) : valueText(field, stored)
    const value = shown[field]
    const text = Array.isArray(value) ? value.join(', ') : String(value ?? '')
    if (!text) return t.standard(t.defaults[field] ?? '')
    if (field === 'failover_off') return t.failoverOff(text)
    return field === 'placement_strategy' ? (t.strategies[text] ?? text) : text
  }

  function change(body: Body, was?: Objects['Config']): Act {
    return {
      title: t.edit,
      verb: t.edit,
      done: t.changed,
      steps: [{ name: t.settings, change: { method: 'PUT', path: '/v1/config/cluster', ifMatch: `"${was?.modified}"`, body }, undo: { kind: 'config', name: 'cluster' } }],
      command: () => ['apply', '-f', 'cluster.hcl'],
    }
  }
</script>

{#if config}
  <Card title={t.settings}>
    {#snippet more()}<Button icon="edit" reason={update.allowed ? undefined : update.reason} onclick={() => (editing = true)}>{t.edit}</Button>{/snippet}
    <Facts facts={inputs.map((input) => ({ name: input.field === 'failover_off' ? t.failover : input.label, value: valueOf(input) }))} />
  </Card>
{:else}
  <Missing loaded={configs.loaded} problem={configs.problem} />
{/if}

{#if editing && config}<FormDialog title={t.edit} {inputs} groups={t.groups} from={config} make={change} close={() => (editing = false)} wide />{/if}
