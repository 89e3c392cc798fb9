<script lang="ts">
  import type { Snippet } from 'svelte'
  import Sentence from '$/act/Sentence.svelte'
  import { linkOf } from '$/act/links'
  import { plainError } from '$/act/wording'
  import type { Problem } from '$/api/client'
  import t from '$/texts/en/parts'
  import Button from './Button.svelte'
  import Copy from './Copy.svelte'

  let { problem, retry, children }: { problem: Problem; retry?: () => void; children?: Snippet } = $props()

  const link = $derived([problem.body, ...(problem.body.details ?? [])].map(linkOf).find(Boolean))
  const directoryIsDown = $derived(problem.code === 'unavailable' && problem.body.kind === 'ldap_provider')
</script>

<div class="problem" role="alert">
  <strong>{t.problem[directoryIsDown ? 'directory' : problem.code] ?? t.problem.title}</strong>
  {#each plainError(problem.message, Object.keys(problem.fields)) as text, i (i)}
    <p><Sentence {text} link={i ? undefined : link} /></p>
  {/each}
  {#if problem.body.next && !problem.message.includes(problem.body.next)}<p class="soft"><Sentence text={problem.body.next} /></p>{/if}
  <footer>
    {@render children?.()}
    {#if retry}<Button onclick={retry}>{t.retry}</Button>{/if}
    {#if problem.body.request_id}
      <span class="faint">{t.requestID} <code>{problem.body.request_id}</code></span>
      <Copy text={problem.body.request_id} />
    {/if}
  </footer>
</div>

<style>
  .problem {
    padding: var(--space-3) var(--space-4);
    border-radius: var(--radius);
    background: var(--bad-soft);
    overflow-wrap: anywhere;
  }
  p::first-letter {
    text-transform: uppercase; /* the API begins in lower case, as it has to in the middle of others' sentences */
  }
  strong {
    color: var(--bad);
    font-weight: 600;
  }
  footer {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: var(--space-2);
    margin-top: var(--space-1);
    font-size: var(--type-small);
  }
  .soft,
  .faint {
    color: var(--text-soft);
  }
</style>
