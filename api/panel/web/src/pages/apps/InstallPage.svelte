<script lang="ts">
  import Page from '$/parts/Page.svelte'
  import { session } from '$/session/session.svelte'
  import t from '$/texts/en/apps'
  import AppForm from './AppForm.svelte'

  let { catalog, app }: { catalog: string; app: string } = $props()
</script>

<Page title="{t.verbs.install} {catalog}/{app}" above={{ title: t.tabs.browse, href: '/apps/marketplace' }}>
  {#key session.tenant}<AppForm {catalog} {app} tenant={session.tenant} />{/key}
</Page>
