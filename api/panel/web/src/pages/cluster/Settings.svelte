<script lang="ts">
  import EditButton from '$/form/EditButton.svelte'
  import Settings from '$/form/Settings.svelte'
  import WithSchema from '$/form/WithSchema.svelte'
  import { listHref } from '$/form/href'
  import { capital, pluralOf } from '$/form/schema'
  import { follow } from '$/live/store.svelte'
  import SetUpHA from '$/pages/nodes/SetUpHA.svelte'
  import Card from '$/parts/Card.svelte'
  import Missing from '$/parts/Missing.svelte'
  import t from '$/texts/en/cluster'
  import ha from '$/texts/en/setupha'

  const configs = follow('config')
  const config = $derived(configs.get('cluster'))
  const related = ['monitoring_config', 'cost_config'] as const
</script>

{#if config}
  <Card title={ha.title}>
    {#snippet more()}<SetUpHA />{/snippet}
    <p class="soft">{ha.about}</p>
  </Card>
  <Card title={t.settings}>
    {#snippet more()}
      {#each related as kind (kind)}<a href={listHref(kind)}>{capital(pluralOf(kind))}</a>{/each}
      <EditButton kind="config" object={config} label={t.edit} />
    {/snippet}
    <WithSchema kind="config">
      {#snippet children(schema)}<Settings {schema} object={config} />{/snippet}
    </WithSchema>
  </Card>
{:else}
  <Missing loaded={configs.loaded} problem={configs.problem} />
{/if}
