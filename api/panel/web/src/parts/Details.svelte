<script lang="ts">
  import t from '$/texts/en/parts'
  import Copy from './Copy.svelte'

  // The only place for the server's own words, with their commands, field names and request ID.
  let { text, requestID }: { text: string; requestID?: string } = $props()

  let open = $state(false)
  const whole = $derived(requestID ? `${text}\n${t.requestID} ${requestID}` : text)
</script>

<details bind:open>
  <summary>{t.details}</summary>
  {#if open}<code>{whole}</code><Copy text={whole} />{/if}
</details>

<style>
  details:not([open]) {
    display: inline-block;
  }
  summary {
    color: var(--text-soft);
    font-size: var(--type-small);
    line-height: 24px;
    cursor: pointer;
  }
  code {
    white-space: pre-wrap;
    overflow-wrap: anywhere;
  }
</style>
