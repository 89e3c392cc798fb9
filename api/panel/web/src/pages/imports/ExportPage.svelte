<script lang="ts">
  import ForVM from '$/flow/ForVM.svelte'
  import areas from '$/texts/en/areas'
  import ExportFlow from './ExportFlow.svelte'
</script>

<ForVM title={areas.imports.export}>
  {#snippet children(vm)}<ExportFlow {vm} />{/snippet}
</ForVM>
