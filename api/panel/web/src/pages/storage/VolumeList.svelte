<script lang="ts">
  import CreateButton from '$/form/CreateButton.svelte'
  import { follow } from '$/live/store.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import { settings } from '$/settings.svelte'
  import t from '$/texts/en/storage'
  import { storageTabs } from './tabs'
  import VolumeTable from './VolumeTable.svelte'

  const pools = follow('pool')
  const volumes = follow('volume')
  const shown = $derived(settings.tenant ? volumes.items.filter((volume) => volume.tenant === settings.tenant) : volumes.items)
</script>

<Page title={t.title} fill base="/storage" tabs={storageTabs(pools.items.length, volumes.items.length)}>
  {#snippet actions()}<CreateButton kind="volume" />{/snippet}
  {#if volumes.problem}<ProblemView problem={volumes.problem} retry={() => volumes.read()} />{/if}
  <VolumeTable name="volumes" volumes={shown} loaded={volumes.loaded} none={t.volume.none} />
</Page>
