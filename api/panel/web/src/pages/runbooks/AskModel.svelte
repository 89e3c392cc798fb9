<script lang="ts">
  import { type Objects, type Problem, api, data, problemOf } from '$/api/client'
  import { hrefOf } from '$/pages/registry'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import { refusal } from '$/session/can.svelte'
  import texts from '$/texts/en/diagnosis'
  import FactList from './FactList.svelte'
  import GeneratedText from './GeneratedText.svelte'

  let { kind, name, tenant }: { kind: string; name: string; tenant?: string } = $props()

  const t = texts.model

  // The answer keeps its own facts, because a later diagnosis numbers them differently.
  let diagnosis = $state.raw<Objects['Diagnosis']>()
  let problem = $state.raw<Problem>()
  let request = $state.raw<Objects['ModelRequest']>()
  const reason = $derived(refusal('create', 'proposal'))

  async function ask(body: Objects['ModelRequest']): Promise<void> {
    request = body
    diagnosis = undefined
    problem = undefined
    try {
      diagnosis = await data(api.POST('/v1/diagnose/{kind}/{name}/model', { params: { path: { kind, name }, query: { tenant } }, body }))
    } catch (cause) {
      problem = problemOf(cause)
    }
    request = undefined
  }
</script>

<Card title={t.title}>
  {#snippet more()}
    <Button look="quiet" busy={!!request} {reason} onclick={() => ask({ show_prompt: true })}>{t.showPrompt}</Button>
    <Button icon="help" busy={!!request} {reason} onclick={() => ask({})}>{t.ask}</Button>
  {/snippet}
  <div aria-live="polite">
    {#if problem}
      <ProblemView {problem} />
    {:else if diagnosis?.model?.prompt}
      <p class="soft">{t.prompt(diagnosis.model.url ?? '')}</p>
      <pre>{diagnosis.model.prompt}</pre>
    {:else if diagnosis?.model}
      {const { model, summary, cites, error, proposal } = $derived(diagnosis.model)}
      {#if summary}<GeneratedText author={model} text={summary} />{/if}
      {#if cites?.length}
        <FactList facts={(diagnosis.facts ?? []).filter((fact) => cites.includes(fact.number))} subject={diagnosis.key} {cites} />
      {/if}
      {#if error}<State tone="warn" text={error} long />
      {:else if proposal}<p><a href={hrefOf('proposal', proposal)}>{t.review(proposal)}</a></p>
      {:else}<p class="soft">{t.noSteps}</p>{/if}
    {:else}
      <p class="soft">{request && !request.show_prompt ? t.asking : t.about}</p>
    {/if}
  </div>
</Card>

<style>
  div {
    display: grid;
    gap: var(--space-2);
    overflow-wrap: anywhere;
  }
  pre {
    margin: 0;
    white-space: pre-wrap;
  }
</style>
