<script lang="ts">
  import ForVM from '$/flow/ForVM.svelte'
  import t from '$/texts/en/health'
  import RansomwareFlow from './RansomwareFlow.svelte'
</script>

<ForVM title={t.remedies.ransomware}>
  {#snippet children(vm)}<RansomwareFlow {vm} />{/snippet}
</ForVM>
