<script lang="ts">
  import { untrack } from 'svelte'
  import type { Objects } from '$/api/client'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import FormDialog from '$/parts/FormDialog.svelte'
  import Inputs from '$/parts/Inputs.svelte'
  import { type Draft, bodyOf, draftOf } from '$/parts/form'
  import { route } from '$/route.svelte'
  import t from '$/texts/en/roles'
  import { changeRole, createRole, inputsOf, ruleInputs } from './role'
  import { type Words, words } from './words'

  // Without a role another one is made, which begins as one that is there.
  let { role, like, close }: { role?: Objects['Role']; like?: Objects['Role']; close: () => void } = $props()

  const roles = follow('role')
  const tenants = follow('tenant')
  let known = $state.raw<Words>({ verbs: [], kinds: [] })
  void words().then((found) => (known = found))

  const inputs = $derived(ruleInputs(known))
  let last = 0
  const blank = ruleInputs({ verbs: [], kinds: [] })
  const rule = (from?: object): { id: number; draft: Draft; from?: object } => ({ id: ++last, draft: draftOf(blank, from), from })
  let rules = $state(untrack(() => (role || like ? ((role ?? like)?.rules ?? []).map(rule) : [rule()])))

  function ruled(body: Record<string, unknown>): Record<string, unknown> {
    const made = $state.snapshot(rules).map(({ draft, from }, i) => {
      const one = bodyOf(inputs, draft, from)
      const [error] = Object.values(one.errors)
      if (error) throw new Error(`${t.rule(i + 1)}: ${error}`) // without the field, the rule would match more
      return one.body
    })
    return { ...body, rules: made.length ? made : undefined }
  }
</script>

<FormDialog
  title={role ? t.editTitle(role.name) : like ? t.copyTitle(like.name) : t.create}
  inputs={inputsOf(roles.items, tenants.items, role, like)}
  from={role}
  make={(body, was) => (was ? changeRole(was, ruled(body)) : createRole(ruled(body), like && (() => route.go(`/roles/${body.name}`))))}
  {close}
  wide
>
  {#snippet more(problem)}
    <div class="all">
      <h3>{t.rules}</h3>
      <p class="soft">{t.rulesHint}</p>
      {#each rules as one, i (one.id)}
        <section aria-label={t.rule(i + 1)}>
          <header><h3>{t.rule(i + 1)}</h3><Button look="quiet" icon="delete" label={t.removeRule(i + 1)} onclick={() => (rules = rules.filter(({ id }) => id !== one.id))} /></header>
          <div class="rule"><Inputs {inputs} bind:draft={one.draft} {problem} within="rules[{i}]." /></div>
        </section>
      {/each}
      <Button icon="plus" onclick={() => (rules = [...rules, rule()])}>{t.addRule}</Button>
    </div>
  {/snippet}
</FormDialog>

<style>
  .all {
    display: grid;
    justify-items: start;
    gap: var(--space-3);
  }
  section {
    width: 100%;
    padding: var(--space-3) var(--space-4) var(--space-4);
    border: 1px solid var(--line);
    border-radius: var(--radius-large);
  }
  header {
    display: flex;
    align-items: center;
    justify-content: space-between;
  }
  .rule {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(100%, 210px), 1fr));
    gap: var(--space-3);
  }
</style>
