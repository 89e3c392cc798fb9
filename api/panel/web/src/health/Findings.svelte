<script lang="ts">
  import Button from '$/parts/Button.svelte'
  import t from '$/texts/en/health'
  import FindingRow from './FindingRow.svelte'
  import { type Finding, groupsOf } from './finding'

  // own: the page is about the findings' object, so a line has the reason instead of the object's name.
  let { findings, own = false, max = 6 }: { findings: readonly Finding[]; own?: boolean; max?: number } = $props()

  let unfolded = $state(false)
  const groups = $derived(groupsOf(findings, !own))
  const shown = $derived(unfolded ? groups : groups.slice(0, max))
</script>

<ul>
  {#each shown as group (group.key)}<FindingRow {group} {own} />{/each}
</ul>
{#if shown.length < groups.length}
  <Button look="quiet" icon="down" onclick={() => (unfolded = true)}>{t.more(groups.length - shown.length)}</Button>
{/if}
