<script lang="ts" module>
  /** Fix does in an open form what a command would do afterwards. */
  export interface Fix {
    label: string
    run: () => void
  }
  export type Fixes = (words: string[]) => Fix | undefined
</script>

<script lang="ts">
  import { kinds } from '$/api/kinds'
  import type { Kind } from '$/form/href'
  import { type Remedy, remedyOf } from '$/health/remedy'
  import { hrefOf, listOf } from '$/pages/registry'
  import Icon from '$/parts/Icon.svelte'
  import { wordsOf } from '$/parts/fields'
  import t from '$/texts/en/plans'
  import { capitalized, partsOf } from './wording'

  // A sentence of the server, with buttons in place of its commands. Links open a new tab, so that a form keeps its input.
  // A command that changes something stays beside its link, because its flags say what to do on that page.
  let { text, fixes }: { text: string; fixes?: Fixes } = $props()

  const parts = $derived(partsOf(text))

  /** proseOf omits the parentheses around a command. */
  function proseOf(prose: string, i: number): string {
    const rest = parts[i - 2]?.text.endsWith('(') ? prose.slice(1) : prose
    return (i ? rest : capitalized(rest)).replace(/\($/, '')
  }

  function withTenant(words: string[]): { words: string[]; tenant?: string } {
    const at = words.indexOf('--tenant')
    return at < 0 ? { words, tenant: 'default' } : { words: words.toSpliced(at, 2), tenant: words[at + 1] }
  }

  /** pageOf finds the page for a command that only shows something, or that names no object. */
  function pageOf(words: string[]): Remedy | undefined {
    const [noun = '', verb = '', name] = words
    const kind = noun.replaceAll('-', '_') as Kind
    if (!Object.hasOwn(kinds, kind)) return undefined
    if (verb === 'list' || !name) return { label: t.open(wordsOf(kinds[kind].plural)), href: listOf(kind) }
    if (!['show', 'status'].includes(verb) || !/^[a-z\d][a-z\d-]*$/.test(name)) return undefined
    const { tenant } = withTenant(words)
    return { label: t.open(name), href: hrefOf(kind, name, tenant) }
  }
</script>

{#snippet link(page: Remedy | undefined, title: string)}
  {#if page?.href}
    <a href={page.href} target="_blank" {title}>{page.label}<Icon name="outside" size={12} /><span class="unseen">{t.newTab}</span></a>
  {/if}
{/snippet}

{#each parts as part, i (i)}
  {@const fix = part.words && fixes?.(part.words)}
  {@const page = part.words && pageOf(part.words)}
  {#if fix}
    <button type="button" title={part.text} onclick={fix.run}>{fix.label}</button>
  {:else if page?.href}
    {@render link(page, part.text)}
  {:else if part.words}
    <code>{part.text}</code>
    {@render link(remedyOf(withTenant(part.words)), part.text)}
  {:else}{proseOf(part.text, i)}{/if}
{/each}

<style>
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
