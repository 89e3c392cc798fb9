<script lang="ts">
  import { kinds } from '$/api/kinds'
  import { isWritable, listHref } from '$/form/href'
  import { capital, pluralOf } from '$/form/schema'
  import Card from '$/parts/Card.svelte'
  import Page from '$/parts/Page.svelte'
  import { can } from '$/session/can.svelte'
  import t from '$/texts/en/objects'

  const writable = Object.keys(kinds).filter(isWritable)
  const shown = $derived(writable.filter((kind) => can('list', kind).allowed).sort((a, b) => pluralOf(a).localeCompare(pluralOf(b))))
</script>

<Page title={t.title}>
  {#snippet about()}{t.about}{/snippet}
  <Card>
    <ul>
      {#each shown as kind (kind)}<li><a href={listHref(kind)}>{capital(pluralOf(kind))}</a></li>{/each}
    </ul>
  </Card>
</Page>

<style>
  ul {
    columns: 200px;
  }
  a {
    display: block;
    padding: var(--space-1) 0;
  }
</style>
