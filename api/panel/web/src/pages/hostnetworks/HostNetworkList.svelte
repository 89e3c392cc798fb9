<script lang="ts">
  import { follow } from '$/live/store.svelte'
  import { verdicts } from '$/live/conditions.svelte'
  import Card from '$/parts/Card.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Rows, { type Cell } from '$/parts/Rows.svelte'
  import t from '$/texts/en/hostnetworks'
  import { healthOf } from '../hostconfigs/rollout'
  import { detailsOf, stateKey } from './interface'

  const nodes = follow('node')
  const networks = follow('host_network')
  const states = follow('host_state')
  const conditionsOf = verdicts('host_network', () => states.items)

  function row({ name }: { name: string }): Cell[] {
    const [network, state] = [networks.get(name), states.get(stateKey(name))]
    const texts = [network ? healthOf(state, conditionsOf({ name })).text : t.unmanaged, network?.interfaces?.map((one) => one.name).join(', '), detailsOf(state)]
    return [{ text: name, href: `/host-networks/${name}` }, ...texts.map((text) => ({ text }))]
  }
</script>

<Page title={t.title}>
  {#snippet about()}{t.about}{/snippet}
  {#if networks.problem}
    <ProblemView problem={networks.problem} retry={() => networks.read()} />
  {:else if networks.loaded && nodes.loaded}
    <Card><Rows heads={t.nodeHeads} rows={nodes.items.filter((node) => !node.witness).map(row)} empty={t.none} /></Card>
  {/if}
</Page>
