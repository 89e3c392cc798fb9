<script lang="ts">
  import type { Snippet } from 'svelte'
  import { act } from '$/act/act.svelte'
  import { remedyOf } from '$/health/remedy'
  import { dialogOf } from '$/pages/nodes/setupha'
  import { withoutQuorum } from '$/session/can.svelte'
  import t from '$/texts/en/health'
  import Button from './Button.svelte'
  import type { Condition } from './condition'

  // The button for a condition's advice. A manual step is always shown before anything can be changed.
  let { condition, children }: { condition: Condition; children?: Snippet } = $props() // children: if there is no such button

  const repair = $derived(remedyOf(condition.advice?.manual_command) ? undefined : dialogOf(condition)) // that step comes first
  const remedy = $derived(remedyOf(condition.advice?.parts))
  let explained = $state.raw<Condition>()

  // An open dialog follows new advice for its condition. It stays as it is if this row now shows another one.
  const identity = ['kind', 'tenant', 'name', 'code'] as const
  const current = $derived(identity.every((field) => explained?.[field] === condition[field]))
</script>

{#if repair}
  <Button reason={withoutQuorum()} onclick={() => act(repair)}>{repair.verb}</Button>
{:else if remedy && !condition.advice?.manual}
  <Button href={remedy.href} onclick={remedy.run}>{remedy.label}</Button>
{:else if condition.state === 'failing'}
  <Button onclick={() => (explained = condition)}>{t.howToFix}</Button>
{:else}
  {@render children?.()}
{/if}
{#if explained}
  {#await import('$/health/AdviceDialog.svelte') then { default: AdviceDialog }}
    <AdviceDialog condition={current ? condition : explained} close={() => (explained = undefined)} />
  {/await}
{/if}
