<script lang="ts">
  import Labeled from '$/parts/Field.svelte'
  import texts from '$/texts/en/inputs'
  import objects from '$/texts/en/objects'
  import type { InputProps } from './draft'
  import { labelOf } from './schema'
  import { type Protocol, type Share, joinShare, splitShare } from './share'

  // An NFS export or an SMB share, as its server and its path.
  let { field, value, place, set }: InputProps = $props()

  const t = texts.share
  const protocol = $derived(field.name as Protocol)
  const source = $derived(String(value ?? ''))
  let entered = $state.raw<Share>()
  const share = $derived.by(() => {
    if (entered && joinShare(protocol, entered) === source) return entered
    return splitShare(protocol, source) ?? { server: source, path: '' }
  })

  function enter(next: Share): void {
    entered = next
    set(joinShare(protocol, next) || undefined)
  }

  /** A whole address that was entered as the server fills both inputs. */
  const distribute = (): void => enter(splitShare(protocol, share.server) ?? share)

  function errorOf(part: keyof Share): string | undefined {
    const error = place.errors[place.path]
    if (!share[part]) return error && objects.required
    return part === 'path' && share.server ? error : undefined
  }
</script>

{#snippet input(part: keyof Share, label: string, hint: string)}
  <Labeled {label} {hint} error={errorOf(part)}>
    {#snippet children(attributes)}
      <input
        {...attributes}
        aria-required={field.required}
        autocapitalize="off"
        spellcheck="false"
        bind:value={() => share[part], (text) => enter({ ...share, [part]: text })}
        onchange={distribute}
      />
    {/snippet}
  </Labeled>
{/snippet}

<fieldset class={{ required: field.required }} data-field={place.path}>
  <legend class={{ unseen: field.required }}>{labelOf(field)}</legend>
  {@render input('server', t.server, t.serverHint)}
  {@render input('path', t[protocol].label, t[protocol].hint)}
</fieldset>

<style>
  fieldset {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(100%, 180px), 1fr));
    gap: var(--space-4);
    padding: 0;
    border: 0;
  }
  legend {
    padding: 0 0 var(--space-1);
    font-weight: 600;
  }
</style>
