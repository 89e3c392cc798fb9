<script lang="ts">
  import CreateButton from '$/form/CreateButton.svelte'
  import KindList from '$/form/KindList.svelte'
  import Page from '$/parts/Page.svelte'
  import t from '$/texts/en/networks'
  import { tabs } from '../networks/plug'
</script>

<Page title={t.title} fill base="/networks" {tabs}>
  {#snippet actions()}<CreateButton kind="dns_zone" />{/snippet}
  <KindList kind="dns_zone" />
</Page>
