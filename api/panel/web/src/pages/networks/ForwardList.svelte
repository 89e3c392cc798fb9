<script lang="ts">
  import CreateButton from '$/form/CreateButton.svelte'
  import KindList from '$/form/KindList.svelte'
  import Page from '$/parts/Page.svelte'
  import t from '$/texts/en/networks'
  import { tabs } from './plug'
</script>

<Page title={t.title} fill base="/networks" {tabs}>
  {#snippet actions()}<CreateButton kind="forward" />{/snippet}
  <KindList kind="forward" />
</Page>
