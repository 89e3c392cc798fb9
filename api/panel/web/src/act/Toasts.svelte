<script lang="ts">
  import { problemOf } from '$/api/client'
  import Button from '$/parts/Button.svelte'
  import t from '$/texts/en/parts'
  import { type Toast, acting, dismiss, toast } from './act.svelte'

  let height = $state(0)

  // Pages leave as much room at their end.
  $effect(() => document.documentElement.style.setProperty('--toasts', `${height}px`))

  async function undo(one: Toast): Promise<void> {
    dismiss(one.id)
    try {
      await one.undo?.()
    } catch (cause) {
      toast(problemOf(cause).message, { bad: true })
    }
  }
</script>

<div class="toasts" role="status" aria-live="polite" bind:offsetHeight={height}>
  {#each acting.toasts as one (one.id)}
    <div class={['toast', { bad: one.bad }]}>
      <span>{one.text}</span>
      {#if one.undo}<Button look="quiet" onclick={() => undo(one)}>{t.act.undo}</Button>{/if}
      <Button look="quiet" icon="close" label={t.close} onclick={() => dismiss(one.id)} />
    </div>
  {/each}
</div>

<style>
  .toasts {
    position: fixed;
    z-index: 50;
    right: var(--space-4);
    bottom: var(--space-4);
    display: flex;
    flex-direction: column;
    gap: var(--space-2);
    max-width: min(420px, calc(100vw - 32px));
  }
  .toast {
    display: flex;
    align-items: center;
    gap: var(--space-2);
    padding: var(--space-1) var(--space-1) var(--space-1) var(--space-4);
    border: 1px solid var(--line);
    border-radius: var(--radius-large);
    background: var(--raised);
    box-shadow: var(--shadow);
  }
  .toast span {
    flex: 1;
    overflow-wrap: anywhere;
  }
  .bad {
    border-color: var(--bad);
  }
</style>
