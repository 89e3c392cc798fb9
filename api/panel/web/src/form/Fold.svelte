<script lang="ts">
  import { type Snippet, untrack } from 'svelte'
  import t from '$/texts/en/objects'

  interface Props {
    title: string
    about: string // shown while it is closed
    count: number // of the fields that have a value
    wrong: string[] // paths of its fields with errors; each new list that has some opens it
    reveal: boolean // it starts open if a field has a value
    children: Snippet
  }
  let { title, about, count, wrong, reveal, children }: Props = $props()

  let open = $state(untrack(() => reveal && count > 0))

  $effect.pre(() => {
    if (wrong.length) open = true
  })
</script>

<details bind:open>
  <summary>
    <strong>{title}</strong>
    {#if count}<span class="count">{t.set(count)}</span>{/if}
    {#if !open}<span aria-hidden="true">{about}</span>{/if}
  </summary>
  {#if open}<div>{@render children()}</div>{/if}
</details>

<style>
  summary {
    overflow: hidden;
    color: var(--text-soft);
    line-height: 24px;
    text-overflow: ellipsis;
    white-space: nowrap;
    cursor: pointer;
    contain: inline-size;
  }
  strong {
    color: var(--text);
    font-weight: 500;
  }
  span {
    margin-left: var(--space-2);
    font-size: var(--type-small);
  }
  .count {
    padding: 1px var(--space-2);
    border-radius: var(--radius);
    background: var(--chosen);
    color: var(--text);
  }
  div {
    padding-top: var(--space-3);
  }
</style>
