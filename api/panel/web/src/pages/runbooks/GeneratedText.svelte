<script lang="ts">
  import t from '$/texts/en/diagnosis'

  // The text is untrusted: it must never become markup or a link.
  let { author, text, cites = [] }: { author: string; text: string; cites?: number[] } = $props()
</script>

<figure>
  <figcaption class="soft">{t.generated(author)}</figcaption>
  <blockquote>{text}</blockquote>
  {#if cites.length}<p class="soft">{t.cites(cites)}</p>{/if}
</figure>

<style>
  figure {
    display: grid;
    gap: var(--space-1);
    margin: 0;
    padding-left: var(--space-3);
    border-left: 3px solid var(--line);
    overflow-wrap: anywhere;
  }
  blockquote {
    margin: 0;
  }
</style>
