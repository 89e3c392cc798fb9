<script lang="ts">
  import Page from '$/parts/Page.svelte'
  import t from '$/texts/en/apps'
  import Review from './Review.svelte'

  let { tenant, name }: { tenant: string; name: string } = $props()
</script>

<Page title="{t.verbs.remove} {name}" above={{ title: t.title, href: '/apps' }}>
  {#snippet about()}{t.removeAbout}{/snippet}
  <Review action="remove" {tenant} {name} request={{}} />
</Page>
