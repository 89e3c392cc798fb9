<script lang="ts">
  import { type Objects, Problem, api, data, problemOf } from '$/api/client'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import Field from '$/parts/Field.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import t from '$/texts/en/flags'

  let { tenant, name, revision }: { tenant: string; name: string; revision?: number } = $props()

  let user = $state('')
  let attributes = $state('')
  let last = $state.raw<{ question: string; result?: Objects['FlagResult']; problem?: Problem }>()
  // An answer is hidden once the flag or the context has changed.
  const question = $derived(JSON.stringify([tenant, name, revision, user, attributes]))
  const answer = $derived(last?.question === question ? last : undefined)

  function context(): Record<string, string> {
    const pairs = attributes.split(',').filter((pair) => pair.trim()).map((pair) => {
      const [, key, value] = /^([^=]+)=(.*)$/.exec(pair.trim()) ?? []
      if (!key) throw new Problem({ message: t.badAttribute(pair.trim()), code: 'invalid' })
      return [key.trim(), value!.trim()]
    })
    return { targetingKey: user, ...Object.fromEntries(pairs) }
  }

  async function evaluate(event: SubmitEvent): Promise<void> {
    event.preventDefault()
    const asked = question
    try {
      const call = api.POST('/ofrep/v1/evaluate/flags/{name}', {
        params: { path: { name }, query: { tenant } },
        headers: { Accept: 'application/json, application/problem+json' },
        body: { context: context() },
      })
      last = { question: asked, result: await data(call) }
    } catch (cause) {
      last = { question: asked, problem: problemOf(cause) }
    }
  }
</script>

<Card title={t.trial}>
  <form onsubmit={evaluate}>
    <Field label={t.user}>{#snippet children(field)}<input {...field} bind:value={user} autocomplete="off" />{/snippet}</Field>
    <Field label={t.attributes} hint={t.attributesHint}>
      {#snippet children(field)}<input {...field} bind:value={attributes} autocomplete="off" spellcheck="false" />{/snippet}
    </Field>
    <div><Button type="submit" icon="play">{t.evaluate}</Button></div>
    <div aria-live="polite">
      {#if answer?.problem}<ProblemView problem={answer.problem} />{/if}
      {#if answer?.result}
        {const { value, variant, reason, metadata } = $derived(answer.result)}
        <Facts
          facts={[
            { name: t.value, value: value === undefined ? t.codeDefault : JSON.stringify(value) },
            { name: t.variant, value: variant },
            { name: t.reason, value: reason },
            { name: t.rule, value: metadata?.rule },
          ]}
        />
      {/if}
    </div>
  </form>
</Card>

<style>
  form {
    display: grid;
    gap: var(--space-3);
    max-width: 520px;
  }
</style>
