<script lang="ts">
  import Icon from '$/parts/Icon.svelte'
  import t from '$/texts/en/panel'
  import type { Guide } from './guides'

  // It opens another tab, so that a form keeps its input.
  let { guide, short = false }: { guide: Guide | undefined; short?: boolean } = $props()
</script>

{#if guide}
  <a href={guide.href} target="_blank" title={short ? guide.title : undefined}>
    <Icon name="book" />{short ? t.guide : t.guideTitled(guide.title)}
  </a>
{/if}

<style>
  a {
    display: inline-flex;
    align-items: center;
    gap: 6px;
    width: fit-content;
    min-height: 24px;
  }
</style>
