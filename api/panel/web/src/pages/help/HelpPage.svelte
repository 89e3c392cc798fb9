<script lang="ts">
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import Page from '$/parts/Page.svelte'
  import areas from '$/texts/en/areas'
  import t from '$/texts/en/help'
</script>

<Page title={areas.help.title}>
  {#snippet about()}{t.manual}{/snippet}
  {#each Object.entries(t.topics) as [title, entries] (title)}
    <Card {title}><Facts facts={Object.entries(entries).map(([name, value]) => ({ name, value }))} /></Card>
  {/each}
</Page>
