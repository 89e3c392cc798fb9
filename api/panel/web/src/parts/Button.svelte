<script lang="ts">
  import type { Snippet } from 'svelte'
  import type { HTMLButtonAttributes } from 'svelte/elements'
  import Icon from './Icon.svelte'
  import type { IconName } from './icons'

  interface Props extends HTMLButtonAttributes {
    look?: 'plain' | 'primary' | 'danger' | 'quiet'
    icon?: IconName
    label?: string // for a button that shows an icon alone
    reason?: string // why it cannot be used; it stays reachable so that people can read it
    busy?: boolean
    href?: string
    download?: string // name of the file that the link gives
    children?: Snippet
  }

  let { look = 'plain', icon, label, reason, busy = false, href, download, children, onclick, type = 'button', ...rest }: Props = $props()

  function click(event: MouseEvent & { currentTarget: HTMLButtonElement }): void {
    if (reason || busy) event.preventDefault()
    else onclick?.(event)
  }
</script>

{#snippet inside()}
  {#if icon}<Icon name={icon} />{/if}
  {#if children}<span>{@render children()}</span>{/if}
{/snippet}

{#if href && !reason}
  <a class={['button', look, { square: !children }]} {href} {download} aria-label={label} title={label}>{@render inside()}</a>
{:else}
  <button {...rest} {type} class={['button', look, { square: !children, busy }]} aria-label={label} aria-disabled={reason || busy ? 'true' : undefined} title={reason || label} onclick={click}>
    {@render inside()}
    {#if reason}<span class="unseen">{reason}</span>{/if}
  </button>
{/if}

<style>
  .button {
    display: inline-flex;
    align-items: center;
    justify-content: center;
    gap: 6px;
    height: var(--control);
    padding: 0 12px;
    border: 1px solid var(--line);
    border-radius: var(--radius);
    background: var(--raised);
    color: var(--text);
    font-size: var(--type);
    font-weight: 500;
    white-space: nowrap;
    cursor: pointer;
    transition: background 80ms;
  }
  .button:hover {
    background: var(--hover);
    text-decoration: none;
  }
  .square {
    width: var(--control);
    padding: 0;
  }
  .primary {
    border-color: transparent;
    background: var(--accent);
    color: var(--on-accent);
  }
  .primary:hover {
    background: var(--accent-hover);
  }
  .danger {
    border-color: transparent;
    background: var(--bad);
    color: var(--on-accent);
  }
  .danger:hover {
    background: var(--bad-hover);
  }
  .quiet {
    border-color: transparent;
    background: transparent;
    color: var(--text-soft);
  }
  .quiet:hover {
    background: var(--hover);
    color: var(--text);
  }
  .button[aria-disabled='true'] {
    cursor: not-allowed;
    opacity: 0.55;
  }
  .busy {
    cursor: progress;
  }
</style>
