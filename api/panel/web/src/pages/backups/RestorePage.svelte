<script lang="ts">
  import ForVM from '$/flow/ForVM.svelte'
  import areas from '$/texts/en/areas'
  import RestoreFlow from './RestoreFlow.svelte'
</script>

<ForVM title={areas.backups.restore}>
  {#snippet children(vm)}<RestoreFlow {vm} />{/snippet}
</ForVM>
