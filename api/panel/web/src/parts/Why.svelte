<script lang="ts">
  import { plainError } from '$/act/wording'
  import { type Objects, type Problem, api, data, problemOf } from '$/api/client'
  import { readable } from '$/health/finding'
  import { live } from '$/live/store.svelte'
  import t from '$/texts/en/parts'
  import Conditions from './Conditions.svelte'
  import ProblemView from './ProblemView.svelte'
  import State from './State.svelte'
  import Time from './Time.svelte'

  let { kind, name, tenant }: { kind: string; name: string; tenant?: string } = $props()

  let story = $state.raw<Objects['Explanation'] | undefined>()
  let problem = $state.raw<Problem | undefined>()

  async function read(): Promise<void> {
    try {
      story = await data(api.GET('/v1/why/{kind}/{name}', { params: { path: { kind, name }, query: { tenant } } }))
      problem = undefined
    } catch (cause) {
      problem = problemOf(cause)
    }
  }

  $effect(() => {
    const key = tenant ? `${tenant}/${name}` : name
    void read()
    return live.onRecord((record) => {
      if (record.changes?.some((change) => change.key === key || (change.after as { vm?: string } | undefined)?.vm === key)) void read()
    })
  })
</script>

{#if problem}<ProblemView {problem} retry={read} />{/if}
{#if story}
  <p class="summary">{readable(story.hint ?? story.summary)}</p>
  {#if story.conditions?.length}<section><Conditions conditions={story.conditions} /></section>{/if}
  {#if story.decision?.candidates?.length}
    <details>
      <summary>{t.why.nodes}</summary>
      <ul>
        {#each story.decision.candidates as candidate (candidate.node)}
          <li>
            <State tone={candidate.fits ? 'good' : 'idle'} text={candidate.node} />
            <span class="soft">{candidate.reasons?.join('; ')}</span>
          </li>
        {/each}
      </ul>
    </details>
  {/if}
  <details>
    <summary>{t.why.events}</summary>
    <ol>
      {#each (story.facts ?? []).filter((fact) => fact.index) as fact, i (i)}
        <li><span class="faint"><Time at={fact.time} /></span><span>{plainError(fact.text)}</span></li>
      {/each}
    </ol>
  </details>
{/if}

<style>
  .summary {
    font-size: var(--type-large);
  }
  section,
  details {
    margin-top: var(--space-2);
  }
  ul,
  ol {
    display: grid;
    gap: var(--space-2);
  }
  summary {
    color: var(--text-soft);
    line-height: 28px;
    cursor: pointer;
  }
  li {
    display: grid;
    grid-template-columns: 110px 1fr;
    gap: var(--space-3);
    overflow-wrap: anywhere;
  }
  @media (max-width: 720px) {
    li {
      grid-template-columns: 1fr;
      gap: 0;
    }
  }
</style>
