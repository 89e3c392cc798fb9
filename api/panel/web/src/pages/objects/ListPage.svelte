<script lang="ts">
  import CreateButton from '$/form/CreateButton.svelte'
  import KindList from '$/form/KindList.svelte'
  import type { Kind } from '$/form/href'
  import { capital, pluralOf } from '$/form/schema'
  import Page from '$/parts/Page.svelte'
  import t from '$/texts/en/objects'
  import { areaOf } from '../registry'

  let { kind }: { kind: Kind } = $props()
</script>

<Page title={capital(pluralOf(kind))} above={areaOf(kind) ?? { title: t.title, href: '/objects' }} fill>
  {#snippet actions()}<CreateButton {kind} />{/snippet}
  <KindList {kind} />
</Page>
