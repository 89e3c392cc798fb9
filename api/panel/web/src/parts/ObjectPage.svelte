<script lang="ts" generics="T">
  import type { Snippet } from 'svelte'
  import type { Problem } from '$/api/client'
  import { type Kinds, kinds } from '$/api/kinds'
  import ObjectFindings from '$/health/ObjectFindings.svelte'
  import type { Subject } from '$/health/finding'
  import { hrefOf } from '$/pages/registry'
  import { route } from '$/route.svelte'
  import t from '$/texts/en/parts'
  import Activity from './Activity.svelte'
  import Missing from './Missing.svelte'
  import OwnerWarnings from './OwnerWarnings.svelte'
  import Page from './Page.svelte'

  interface Props {
    kind: string
    name: string
    tenant?: string
    tab: string
    base?: string // path without the tab; default: hrefOf
    above: { title: string; href: string } // the list that it is of
    object: T | undefined
    list: { loaded: boolean; problem?: Problem } // where it is looked for
    tabs?: { id: string; title: string; count?: number }[] // between the first and the history
    why?: boolean // the API can explain it
    history?: boolean // false: the page is about an object that may never have existed
    fixed?: boolean // its history can be read, and not gone back to
    fill?: boolean
    findings?: boolean // false: the page shows the object's conditions itself
    parts?: Subject[] // other objects whose problems are shown as its own
    state?: Snippet<[T]> // beside its name
    about?: Snippet<[T]>
    actions?: Snippet<[T]>
    children: Snippet<[T]> // the first tab, and those of tabs
  }
  // The page of one object. Its past is there when the object is not any more.
  let {
    kind, name, tenant, tab, base, above, object, list, tabs = [], why = false, history = true, fixed, fill, findings = true, parts = [],
    state, about, actions, children,
  }: Props = $props()

  const diagnosed = ['vm', 'node', 'pool', 'job', 'backup_policy', 'backup_store']

  const diagnosis = $derived(diagnosed.includes(kind))
  const activity = $derived({ id: 'history', title: diagnosis ? t.history.withDiagnosis : t.history.title })
  const all = $derived([{ id: '', title: t.overview }, ...tabs, ...(history || why ? [activity] : [])])

  // Bookmarks and messages have these addresses.
  const isAlias = $derived(tab === 'why' || tab === 'diagnose')
  $effect(() => {
    if (isAlias) route.go(location.pathname.replace(/\/(why|diagnose)\/?$/, '/history'), { replace: true })
  })
</script>

{#snippet now()}{#if object}{@render state?.(object)}{/if}{/snippet}
{#snippet more()}{#if object}{@render about?.(object)}{/if}{/snippet}
{#snippet acts()}{#if object}{@render actions?.(object)}{/if}{/snippet}

<Page title={name} {above} {fill} base={base ?? hrefOf(kind, name, tenant)} tabs={all} state={now} about={about && more} actions={acts}>
  {#if tab === 'history' || isAlias}
    <Activity {kind} {name} {tenant} {history} {fixed} why={why && !!object} diagnosis={diagnosis && !!object} />
  {:else if !object}
    <Missing loaded={list.loaded} problem={list.problem} />
  {:else}
    {#if !tab && history && kinds[kind as keyof Kinds]?.hasOwner}<OwnerWarnings {kind} {name} {tenant} />{/if}
    {#if !tab && findings}<ObjectFindings subjects={[{ kind, name, tenant }, ...parts]} />{/if}
    {@render children(object)}
  {/if}
</Page>
