<script lang="ts">
  import { follow } from '$/live/store.svelte'
  import NodeDisks from '$/pages/nodes/NodeDisks.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import t from '$/texts/en/storage'
  import { storageTabs } from './tabs'

  const pools = follow('pool')
  const nodes = follow('node')
  const volumes = follow('volume')
</script>

<Page title={t.title} base="/storage" tabs={storageTabs(pools.items.length, volumes.items.length)}>
  {#if nodes.problem}<ProblemView problem={nodes.problem} />{/if}
  {#each nodes.items.filter((node) => !node.witness) as node (node.name)}<NodeDisks {node} title={node.name} />{/each}
</Page>
