<script lang="ts">
  import type { Snippet } from 'svelte'
  import type { Problem } from '$/api/client'
  import Button from '$/parts/Button.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import { consoles as t } from '$/texts/en/vms'

  interface Props {
    link: 'connecting' | 'open' | 'closed'
    problem?: Problem
    again: () => void
    tools?: Snippet
    children: Snippet
  }
  let { link, problem, again, tools, children }: Props = $props()

  // The whole page fills the screen, and this frame the page: noVNC keeps hold of the mouse by
  // an element of its own beside it, which a frame that filled the screen alone would leave out.
  let full = $state(false)

  // The guest gets every key, Tab as well, but for this one: nobody is held in here.
  function keys(event: KeyboardEvent): void {
    if (!event.ctrlKey || !event.altKey || event.code !== 'KeyG') return
    event.preventDefault()
    event.stopPropagation()
    if (document.fullscreenElement) void document.exitFullscreen()
    document.getElementById('page')?.focus()
  }
</script>

<svelte:document onfullscreenchange={() => (full = !!document.fullscreenElement)} />

<!-- svelte-ignore a11y_no_noninteractive_element_interactions -->
<div class={['frame', { full }]} onkeydowncapture={keys} role="group" aria-label={t.label}>
  <div class="bar">
    <span role="status"><State tone={link === 'open' ? 'good' : link === 'connecting' ? 'busy' : 'idle'} text={t[link]} /></span>
    {#if link === 'closed'}<Button onclick={again}>{t.again}</Button>{/if}
    <span class="soft">{t.leave}</span>
    <span class="space"></span>
    {@render tools?.()}
    <Button look="quiet" icon="outside" onclick={() => document.documentElement.requestFullscreen()}>{t.full}</Button>
  </div>
  {#if problem}<ProblemView {problem} />{/if}
  {@render children()}
</div>

<style>
  .frame {
    display: flex;
    flex: 1;
    flex-direction: column;
    gap: var(--space-2);
    min-height: 0;
    background: var(--page);
  }
  .bar {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: var(--space-2);
    min-height: var(--control);
  }
  .full {
    position: fixed;
    inset: 0;
    z-index: 100;
  }
  .full .bar {
    padding: 4px 8px;
  }
  .space {
    flex: 1;
  }
</style>
