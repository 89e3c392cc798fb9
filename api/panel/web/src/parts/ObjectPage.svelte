<script lang="ts" generics="T">
  import type { Snippet } from 'svelte'
  import type { Problem } from '$/api/client'
  import { type Kinds, kinds } from '$/api/kinds'
  import { hrefOf } from '$/pages/registry'
  import Diagnosis from '$/pages/runbooks/Diagnosis.svelte'
  import t from '$/texts/en/parts'
  import Card from './Card.svelte'
  import History from './History.svelte'
  import Missing from './Missing.svelte'
  import OwnerWarnings from './OwnerWarnings.svelte'
  import Page from './Page.svelte'
  import Why from './Why.svelte'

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
    state?: Snippet<[T]> // beside its name
    about?: Snippet<[T]>
    actions?: Snippet<[T]>
    children: Snippet<[T]> // the first tab, and those of tabs
  }
  // The page of one object. Its past is there when the object is not any more.
  let { kind, name, tenant, tab, base, above, object, list, tabs = [], why, history = true, fixed, fill, state, about, actions, children }: Props =
    $props()

  const diagnosed = ['vm', 'node', 'pool', 'job', 'backup_policy', 'backup_store']

  const all = $derived([
    { id: '', title: t.overview },
    ...tabs,
    ...(history ? [{ id: 'history', title: t.history.title }] : []),
    ...(why ? [{ id: 'why', title: t.why.title }] : []),
    ...(diagnosed.includes(kind) ? [{ id: 'diagnose', title: t.diagnose }] : []),
  ])
</script>

{#snippet now()}{#if object}{@render state?.(object)}{/if}{/snippet}
{#snippet more()}{#if object}{@render about?.(object)}{/if}{/snippet}
{#snippet acts()}{#if object}{@render actions?.(object)}{/if}{/snippet}

<Page title={name} {above} {fill} base={base ?? hrefOf(kind, name, tenant)} tabs={all} state={now} about={about && more} actions={acts}>
  {#if tab === 'history'}<Card><History {kind} {name} {tenant} {fixed} /></Card>
  {:else if !object}<Missing loaded={list.loaded} problem={list.problem} />
  {:else if tab === 'why'}<Card><Why {kind} {name} {tenant} /></Card>
  {:else if tab === 'diagnose'}<Diagnosis {kind} {name} {tenant} />
  {:else}
    {#if !tab && history && kinds[kind as keyof Kinds]?.hasOwner}<OwnerWarnings {kind} {name} {tenant} />{/if}
    {@render children(object)}
  {/if}
</Page>
