<script lang="ts">
  import { api, data, problemOf } from '$/api/client'
  import Card from '$/parts/Card.svelte'
  import Copy from '$/parts/Copy.svelte'
  import fields from '$/texts/en/fields'
  import t from '$/texts/en/objects'
  import { type Schema, sensitiveIn } from './schema'

  // An object as the server renders it, without sensitive values.
  let { schema, object }: { schema: Schema; object: object | undefined } = $props()

  const pause = 250 // ms without a change
  const sensitive = $derived(sensitiveIn(schema.fields ?? []))
  const json = $derived(object && JSON.stringify(object, (name, value: unknown) => (sensitive.includes(name) ? fields.hidden : value)))
  let open = $state(false)
  let shown = $state.raw<{ text?: string; error?: string }>({})

  $effect(() => {
    if (!open || !json) return
    const request = { params: { path: { kind: schema.kind } }, body: JSON.parse(json) as Record<string, unknown> }
    let current = true
    const timer = setTimeout(async () => {
      const answer = await data(api.POST('/v1/hcl/{kind}', request)).catch((cause: unknown) => ({ error: problemOf(cause).message }))
      if (current) shown = answer
    }, pause)
    return () => {
      current = false
      clearTimeout(timer)
    }
  })
</script>

<Card>
  <details bind:open>
    <summary class="soft">{t.hcl}</summary>
    {#if json && shown.text}
      <!-- svelte-ignore a11y_no_noninteractive_tabindex -->
      <pre tabindex="0">{shown.text}</pre>
      <p class="soft">{t.hclHint}<Copy text={shown.text} /></p>
    {:else}
      <p class="soft">{json ? shown.error : t.correct}</p>
    {/if}
  </details>
</Card>

<style>
  summary {
    line-height: 24px;
    cursor: pointer;
  }
  pre {
    max-height: 45vh;
    margin-block: var(--space-2);
    padding: var(--space-3);
    border-radius: var(--radius);
    background: var(--sunk);
    font-size: var(--type-small);
    overflow: auto;
  }
  p {
    display: flex;
    align-items: center;
    justify-content: space-between;
    font-size: var(--type-small);
  }
</style>
