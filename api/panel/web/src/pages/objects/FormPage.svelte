<script lang="ts">
  import { untrack } from 'svelte'
  import { toast } from '$/act/act.svelte'
  import { undo } from '$/act/undo'
  import type { Objects } from '$/api/client'
  import SchemaForm from '$/form/SchemaForm.svelte'
  import { type Kind, singletonOf } from '$/form/href'
  import { type Stored, capital, pluralOf } from '$/form/schema'
  import { follow, keyOf } from '$/live/store.svelte'
  import Missing from '$/parts/Missing.svelte'
  import Page from '$/parts/Page.svelte'
  import { wordsOf } from '$/parts/fields'
  import type { Body } from '$/parts/form'
  import { isObject } from '$/parts/merge'
  import { route } from '$/route.svelte'
  import form from '$/texts/en/form'
  import hostConfigs from '$/texts/en/hostconfigs'
  import disks from '$/texts/en/hostdisks'
  import t from '$/texts/en/objects'
  import { hrefOf, listOf } from '../registry'
  import { pinned } from '../vms/settings'

  // Edits the named object, or creates one.
  let { kind, tenant, name: inPath }: { kind: Kind; tenant?: string; name?: string } = $props()

  const list = follow(untrack(() => kind))
  const singleton = $derived(singletonOf(kind))
  const name = $derived(singleton ?? inPath)
  const title = $derived(name ? t.editTitle(singleton ? wordsOf(kind) : name) : t.create(wordsOf(kind)))
  const above = $derived({ title: capital(pluralOf(kind)), href: listOf(kind) })

  let object = $state.raw<Stored>() // stays if someone deletes it, so that the form keeps the user's input
  $effect.pre(() => {
    if (name) object ??= list.get(keyOf(kind, { name, tenant }))
  })

  // A step of the setup checklist makes its pool or network the default for new VMs, and leads back to the checklist.
  const setup = $derived(!name && route.query.has('setup'))
  const asDefault = $derived(setup ? { extra: { labels: { default: 'true' } }, omit: ['labels'] } : {})
  const adjust = (body: Body): Body => (kind === 'vm' && object ? pinned(body as Objects['VM']) : body)

  function preset(): Body | undefined {
    try {
      const values: unknown = JSON.parse(route.query.get('preset') ?? '')
      return !name && isObject(values) ? values : undefined
    } catch {
      return undefined
    }
  }

  function done(saved: Body, index: number): void {
    const { name, tenant, modified } = saved as Body & Stored
    const change = { kind, name, tenant, index } // Undo runs later, when the props belong to another page
    const changed = object && modified === index
    toast(object ? form.saved(name) : form.created(name), changed ? { undo: () => undo([change]) } : {})
    route.go(setup ? '/' : (hrefOf(kind, name, tenant) ?? above.href))
  }
</script>

<Page {title} {above}>
  {#if kind === 'pool' && !name}<p><a href="/storage/disks">{disks.formLink}</a></p>{/if}
  {#if kind === 'host_config' && preset()?.name === 'ssh'}<p>{hostConfigs.hardenSSHNote}</p>{/if}
  {#if !name || object || (singleton && list.loaded && !list.problem)}
    <SchemaForm {kind} {object} {adjust} {...asDefault} preset={preset()} cancel={name ? hrefOf(kind, name, tenant) : above.href} {done} />
  {:else}
    <Missing loaded={list.loaded} problem={list.problem} />
  {/if}
</Page>
