<script lang="ts">
  import type { Snippet } from 'svelte'
  import t from '$/texts/en/parts'
  import Button from './Button.svelte'
  import { showModal } from './modal'

  interface Props {
    title: string
    close: () => void
    wide?: boolean
    firm?: boolean // a click beside it leaves it open: what is in it would be lost
    busy?: boolean // nothing closes it yet
    children: Snippet
    footer?: Snippet
  }
  let { title, close, wide = false, firm = false, busy = false, children, footer }: Props = $props()

  const id = $props.id()

  function shown(dialog: HTMLDialogElement): () => void {
    const returnFocus = showModal(dialog)
    dialog.querySelector<HTMLElement>('.body :is(input, select, textarea)')?.focus()
    return returnFocus
  }

  function click(event: MouseEvent): void {
    if (!firm && event.target === event.currentTarget) leave()
  }

  function leave(): void {
    if (!busy) close()
  }

  // Browsers close it themselves when somebody insists, and ask nobody.
  function closed(event: Event & { currentTarget: HTMLDialogElement }): void {
    if (busy) event.currentTarget.showModal()
    else close()
  }
</script>

<!-- svelte-ignore a11y_click_events_have_key_events, a11y_no_noninteractive_element_interactions -->
<dialog
  class={{ wide }}
  aria-labelledby={id}
  {@attach shown}
  onclick={click}
  oncancel={(event) => {
    event.preventDefault()
    leave()
  }}
  onclose={closed}
>
  <div class="frame">
    <header>
      <h2 {id}>{title}</h2>
      <Button look="quiet" icon="close" label={t.close} {busy} onclick={close} />
    </header>
    <div class="body">{@render children()}</div>
    {#if footer}<footer>{@render footer()}</footer>{/if}
  </div>
</dialog>

<style>
  dialog {
    width: min(560px, calc(100vw - 24px));
    max-height: calc(100dvh - 48px);
    margin: 10vh auto auto;
    padding: 0;
    border: 1px solid var(--line);
    border-radius: var(--radius-large);
    background: var(--raised);
    color: var(--text);
    box-shadow: var(--shadow);
    overflow: hidden;
  }
  .wide {
    width: min(860px, calc(100vw - 24px));
  }
  dialog::backdrop {
    background: var(--shade);
  }
  .frame {
    display: flex;
    flex-direction: column;
    max-height: calc(90vh - 48px);
  }
  header {
    display: flex;
    align-items: center;
    justify-content: space-between;
    gap: var(--space-3);
    padding: var(--space-3) var(--space-3) var(--space-2) var(--space-5);
  }
  h2 {
    overflow-wrap: anywhere;
  }
  .body {
    display: flex;
    flex-direction: column;
    gap: var(--space-4);
    padding: 0 var(--space-5) var(--space-4);
    overflow: auto;
  }
  footer {
    display: flex;
    justify-content: flex-end;
    gap: var(--space-2);
    padding: var(--space-3) var(--space-5);
    border-top: 1px solid var(--line);
  }
</style>
