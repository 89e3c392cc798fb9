<script lang="ts">
  import type { Snippet } from 'svelte'
  import { plainError } from '$/act/wording'
  import type { Problem } from '$/api/client'

  interface Props {
    label: string
    field?: string // name in the API, by which an error finds its way here
    hint?: string
    problem?: Problem
    error?: string
    children: Snippet<[{ id: string; 'aria-describedby': string | undefined; 'aria-invalid': 'true' | undefined }]>
  }
  let { label, field, hint, problem, error, children }: Props = $props()

  const id = $props.id()
  const wrong = $derived(error || plainError(problem?.fields[field ?? ''] ?? ''))
</script>

<div class={['field', { wrong }]}>
  <label for={id}>{label}</label>
  {@render children({ id, 'aria-describedby': wrong || hint ? `${id}-about` : undefined, 'aria-invalid': wrong ? 'true' : undefined })}
  {#if wrong || hint}<p id="{id}-about">{wrong || hint}</p>{/if}
</div>

<style>
  .field {
    display: flex;
    flex-direction: column;
    gap: 5px;
    min-width: 0;
  }
  label {
    font-weight: 500;
  }
  p {
    color: var(--text-soft);
    font-size: var(--type-small);
  }
  .wrong p::first-letter {
    text-transform: uppercase;
  }
  .wrong p {
    color: var(--bad);
  }
  .field > :global(input:not([type='checkbox'])),
  .field > :global(select),
  .field > :global(textarea) {
    width: 100%;
    min-height: var(--control);
    padding: 5px 10px;
    border: 1px solid var(--line-strong);
    border-radius: var(--radius);
    background: var(--surface);
  }
  .field > :global(:is(input, select, textarea):focus-visible) {
    border-color: var(--accent);
    outline: 1px solid var(--accent);
    outline-offset: 0;
  }
  .wrong > :global(:is(input, select, textarea)) {
    border-color: var(--bad);
  }
</style>
