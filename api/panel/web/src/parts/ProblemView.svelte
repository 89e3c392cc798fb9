<script lang="ts">
  import type { Snippet } from 'svelte'
  import Sentence from '$/act/Sentence.svelte'
  import { linkOf } from '$/act/links'
  import type { Problem } from '$/api/client'
  import t from '$/texts/en/parts'
  import Button from './Button.svelte'
  import Details from './Details.svelte'

  interface Props {
    problem: Problem
    foreseen?: boolean // the plan of an untouched form has found it, so it is a notice and not the user's error
    retry?: () => void
    children?: Snippet
  }
  let { problem, foreseen = false, retry, children }: Props = $props()

  const link = $derived([problem.body, ...(problem.body.details ?? [])].map(linkOf).find(Boolean))
  const directoryIsDown = $derived(problem.code === 'unavailable' && problem.body.kind === 'ldap_provider')
  const topic = $derived(directoryIsDown ? 'directory' : foreseen && problem.code === 'invalid' ? 'conflict' : problem.code)
</script>

<div class="problem" role="alert" data-tone={foreseen ? 'busy' : 'bad'}>
  <strong>{t.problem[topic] ?? t.problem.title}</strong>
  {#each problem.message.split('\n') as text, i (i)}
    <p><Sentence {text} link={i ? undefined : link} /></p>
  {/each}
  <footer>
    {@render children?.()}
    {#if retry}<Button onclick={retry}>{t.retry}</Button>{/if}
    <Details text={problem.original} requestID={problem.body.request_id} />
  </footer>
</div>

<style>
  .problem {
    padding: var(--space-3) var(--space-4);
    border-radius: var(--radius);
    background: var(--tone-soft);
    overflow-wrap: anywhere;
  }
  p::first-letter {
    text-transform: uppercase; /* the API begins in lower case, as it has to in the middle of others' sentences */
  }
  strong {
    color: var(--tone);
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
</style>
