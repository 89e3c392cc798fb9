<script lang="ts" module>
  /** Fix does in an open form what a command would do afterwards. */
  export interface Fix {
    label: string
    run: () => void
  }
  export type Fixes = (words: string[]) => Fix | undefined
</script>

<script lang="ts">
  import type { Objects } from '$/api/client'
  import { shell } from '$/format'
  import type { Remedy } from '$/health/remedy'
  import Copy from '$/parts/Copy.svelte'
  import Details from '$/parts/Details.svelte'
  import Icon from '$/parts/Icon.svelte'
  import t from '$/texts/en/plans'
  import { capitalized, plain } from './wording'

  // A sentence of the server, followed by its action. A link opens a new tab, so that a form keeps its input.
  let { text, hint, command, fix, link }: { text: string; hint?: string; command?: Objects['AdviceParts']; fix?: Fix; link?: Remedy } = $props()

  const onHost = $derived(command?.words?.[0] === 'local' && ['debvisor', ...command.words].map(shell).join(' '))
</script>

{capitalized(plain(hint ?? text))}
{#if onHost}
  <span class="command"><code>{onHost}</code><Copy text={onHost} /></span>
{:else if fix}
  <button type="button" onclick={fix.run}>{fix.label}</button>
{:else if link}
  <a href={link.href} target="_blank">{link.label}<Icon name="outside" size={12} /><span class="unseen">{t.newTab}</span></a>
{/if}
{#if hint && !fix && !onHost}<Details {text} />{/if}

<style>
  .command {
    display: flex;
    align-items: center;
    justify-content: space-between;
    margin-top: var(--space-1);
    padding-left: var(--space-2);
    border-radius: var(--radius);
    background: var(--surface);
  }
  a,
  button {
    position: relative;
    display: inline-flex;
    align-items: center;
    gap: var(--space-1);
    min-height: 24px;
    margin-block: 1px;
    padding: 0 var(--space-2);
    border: 1px solid var(--line-strong);
    border-radius: var(--radius);
    background: var(--surface);
    color: var(--text);
    font-weight: 500;
    text-decoration: none;
    cursor: pointer;
  }
  :is(a, button):hover {
    background: var(--hover);
  }
</style>
