<script lang="ts">
  import { tick } from 'svelte'
  import type { AriaAttributes } from 'svelte/elements'
  import Icon from '$/parts/Icon.svelte'
  import { session } from '$/session/session.svelte'
  import t from '$/texts/en/objects'
  import { candidates } from './candidates.svelte'
  import type { InputProps } from './draft'
  import { titleOf } from './schema'

  // Picks one or several values of an enum, or names of objects. A name can also be typed: the user may not see all objects.
  let { field, value, place, set, attributes }: InputProps & { attributes: AriaAttributes & { id: string } } = $props()

  const other = ' other' // no real value begins with a space
  const newSecret = ' secret'
  const unsortedMax = 12 // options that keep the server's order
  const tenant = $derived(place.tenant ?? 'default')
  const objects = candidates(() => field.refers, () => tenant)
  const picked = $derived([value || []].flat().map(String))
  const current = $derived(field.list ? '' : (picked[0] ?? ''))
  let typing = $state(false)

  const options = $derived.by(() => {
    const names = [...objects().map((one) => one.name), ...(field.refers === 'tenant' ? session.tenants : [])].sort()
    const all = [...new Set([...(field.enum ?? field.suggested ?? []), ...names, ...picked])]
    if (all.length > unsortedMax) all.sort()
    return all.filter((one) => (field.list ? !picked.includes(one) : one !== field.default || one === current))
  })
  const blank = $derived.by(() => {
    if (field.list) return t.addValue
    if (field.default) return t.standard(titleOf(field, field.default))
    return field.required ? t.choose : t.unset
  })

  function pick(name: string): void {
    if (!field.list) set(name || undefined)
    else if (name) set([...picked, name])
  }

  async function setTyping(on: boolean): Promise<void> {
    typing = on
    await tick()
    document.getElementById(attributes.id)?.focus()
  }

  function change(select: HTMLSelectElement): void {
    const name = select.value
    select.value = current
    if (name === other) void setTyping(true)
    else if (name === newSecret) place.newSecret?.(tenant, pick)
    else pick(name)
  }

  // In a closed select, a key changes the value at once, which would add every option that the user passes.
  function openList(event: KeyboardEvent & { currentTarget: HTMLSelectElement }): void {
    const moves = /^(\S|Arrow.*|Page.*|End)$/.test(event.key) && !event.ctrlKey && !event.metaKey && !event.altKey
    if (!field.list || !moves || !event.currentTarget.showPicker) return
    event.preventDefault()
    event.currentTarget.showPicker()
  }

  function finishTyping(input: HTMLInputElement): void {
    if (!typing) return
    typing = false
    const name = input.value.trim()
    pick(field.refers === 'secret' && !name.includes('#') ? name.replaceAll('/', '.') : name) // HCL writes db.root as db/root
  }

  function keydown(event: KeyboardEvent & { currentTarget: HTMLInputElement }): void {
    if (event.key !== 'Enter') return
    event.preventDefault()
    finishTyping(event.currentTarget)
    void setTyping(false)
  }

  function remove(at: number): void {
    set(picked.length > 1 ? picked.filter((_, i) => i !== at) : undefined)
    document.getElementById(attributes.id)?.focus()
  }
</script>

{#if typing}
  <input {...attributes} value={current} autocapitalize="off" onblur={(event) => finishTyping(event.currentTarget)} onkeydown={keydown} />
{:else}
  <select {...attributes} value={current} onkeydown={openList} onchange={(event) => change(event.currentTarget)}>
    {#if !field.required || !current}<option value="">{blank}</option>{/if}
    {#each options as one (one)}<option value={one}>{titleOf(field, one)}</option>{/each}
    {#if field.refers === 'secret'}<option value={newSecret}>{t.newSecret}</option>{/if}
    {#if !field.enum}<option value={other}>{t.other}</option>{/if}
  </select>
  {#if field.refers && field.required && !options.length}<p class="soft">{t.noneVisible}</p>{/if}
{/if}
{#if field.list && picked.length}
  <ul>
    {#each picked as one, i (i)}
      {const title = $derived(titleOf(field, one))}
      <li><button type="button" aria-label={t.remove(title)} onclick={() => remove(i)}>{title}<Icon name="close" size={12} /></button></li>
    {/each}
  </ul>
{/if}

<style>
  ul {
    display: flex;
    flex-wrap: wrap;
    gap: var(--space-1);
  }
  button {
    display: flex;
    align-items: center;
    gap: var(--space-1);
    padding: 2px var(--space-2);
    border: 0;
    border-radius: var(--radius);
    background: var(--chosen);
    overflow-wrap: anywhere;
    cursor: pointer;
  }
</style>
