<script lang="ts">
  import { manual } from '$/manual/manual.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import Page from '$/parts/Page.svelte'
  import areas from '$/texts/en/areas'
  import t from '$/texts/en/help'
</script>

<Page title={areas.help.title}>
  {#snippet about()}
    {#if manual.current}
      {t.manual} <a href="/manual/" target="_blank">{t.open}</a>
    {:else if manual.missing}
      {t.noManual}
    {/if}
  {/snippet}
  {#each Object.entries(t.topics) as [title, entries] (title)}
    <Card {title}><Facts facts={Object.entries(entries).map(([name, value]) => ({ name, value }))} /></Card>
  {/each}
</Page>

<style>
  a {
    text-decoration: underline;
  }
</style>
