<script lang="ts">
  import type { Component, Snippet } from 'svelte'
  import Card from '$/parts/Card.svelte'
  import Labeled from '$/parts/Field.svelte'
  import { ownerOf } from '$/parts/form'
  import t from '$/texts/en/objects'
  import BlockInput from './BlockInput.svelte'
  import BridgeInput from './BridgeInput.svelte'
  import Fold from './Fold.svelte'
  import MapInput from './MapInput.svelte'
  import MetricInput from './MetricInput.svelte'
  import ScheduleInput from './ScheduleInput.svelte'
  import ShareInput from './ShareInput.svelte'
  import VMPicker from './VMPicker.svelte'
  import ValueInput from './ValueInput.svelte'
  import { type Draft, type InputProps, type Place, alternativesOf, isActive, isSet, withChoice, withValue } from './draft'
  import { type Field, helpOf, labelOf } from './schema'

  interface Props {
    fields: readonly Field[]
    draft: Draft
    place: Place
    set: (draft: Draft) => void
    summary?: string
    onlyFolded?: boolean // the row of a table shows the common fields
    children?: Snippet // between the common and the folded fields
  }
  // The fields of an object, in cards, or those of a nested block.
  let { fields, draft, place, set, summary, onlyFolded = false, children }: Props = $props()

  const inputs: Record<string, Component<InputProps>> = {
    block: BlockInput,
    bridge: BridgeInput,
    json_map: MapInput,
    map: MapInput,
    metric: MetricInput,
    share: ShareInput,
    vms: VMPicker,
  }

  const active = $derived(fields.filter((field) => !field.read_only && field.input !== 'none' && isActive(field, fields, draft)))
  const common = $derived(active.filter((field) => field.common))
  const folded = $derived(active.filter((field) => !field.common))
  const sections = $derived([...new Set(folded.map((field) => field.section))])

  const pathOf = (field: Field): string => (place.path ? `${place.path}.${field.name}` : field.name)
  const inputOf = ({ type, input }: Field) => inputs[input ?? type] ?? ValueInput
  const leads = (field: Field): boolean => !!field.one_of && field === active.find((one) => one.one_of === field.one_of)

  function placeOf(field: Field): Place {
    const tenant = draft.secret_tenant ?? draft.tenant
    return { ...place, path: pathOf(field), tenant: typeof tenant === 'string' ? tenant : place.tenant }
  }

  function choose(name: string): void {
    const field = fields.find((one) => one.name === name)
    if (field) set(withChoice(draft, field))
  }
</script>

{#snippet grid(shown: Field[])}
  <div class="grid">
    <!-- A group is keyed by its title, so that its select keeps the focus when the choice changes. -->
    {#each shown as field (leads(field) ? field.one_of : field.name)}
      {const alternatives = $derived(leads(field) ? alternativesOf(field, fields, draft) : [])}
      {const Input = $derived(inputOf(field))}
      {const implied = $derived(alternatives.length > 1 && field.type === 'boolean')}
      {#if alternatives.length > 1}
        <div class="choice">
          <Labeled label={field.one_of ?? ''} {...implied ? { hint: helpOf(field), error: place.errors[pathOf(field)] } : {}}>
            {#snippet children(attributes)}
              <select {...attributes} bind:value={() => field.name, choose}>
                {#each alternatives as one (one.name)}<option value={one.name}>{labelOf(one)}</option>{/each}
              </select>
            {/snippet}
          </Labeled>
        </div>
      {/if}
      {#key field.name}
        {#if field.input === 'schedule'}
          <ScheduleInput {draft} {place} {set} />
        {:else if !implied}
          <Input {field} value={draft[field.name]} place={placeOf(field)} set={(value) => set(withValue(draft, field.name, value))} />
        {/if}
      {/key}
    {/each}
  </div>
{/snippet}

{#snippet fold(section: string | undefined)}
  {const shown = $derived(folded.filter((field) => field.section === section))}
  <Fold
    title={section ?? (place.path ? t.more : t.advanced)}
    about={shown.map(labelOf).join(', ')}
    count={shown.filter((field) => isSet(draft[field.name])).length}
    reveal={place.reveal}
    wrong={Object.keys(place.errors).filter((path) => ownerOf(path, shown.map(pathOf)))}
  >
    {@render grid(shown)}
  </Fold>
{/snippet}

{#if onlyFolded}
  {@render grid(folded)}
{:else if place.path}
  {@render grid(common)}
  {#each sections as section (section)}{@render fold(section)}{/each}
{:else}
  <Card>
    {#if summary}<p class="soft">{summary}</p>{/if}
    {@render grid(common)}
  </Card>
  {@render children?.()}
  {#each sections as section (section)}<Card>{@render fold(section)}</Card>{/each}
{/if}

<style>
  p {
    margin-bottom: var(--space-4);
  }
  .grid {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(min(100%, max(180px, 34%)), 1fr)); /* two columns where they fit */
    align-items: start;
    gap: var(--space-4);
  }
  .choice {
    grid-column-start: 1;
  }
  .grid > :global(:is(fieldset, .wide)) {
    grid-column: 1 / -1;
    min-width: 0;
    margin: 0;
  }
  .grid :global(:is(input:not([type='checkbox']), select, textarea)) {
    width: 100%;
    min-width: 0;
    min-height: var(--control);
    padding: 5px 10px;
    border: 1px solid var(--line-strong);
    border-radius: var(--radius);
    background: var(--surface);
  }
  .grid :global(:is(input:not([type='checkbox']), select, textarea):focus-visible) {
    outline-offset: -1px;
  }
  .grid :global(:is(input:not([type='checkbox']), select, textarea)[aria-invalid='true']) {
    border-color: var(--bad);
  }
  .grid :global(small) {
    display: block;
    color: var(--text-soft);
    font-size: var(--type-small);
  }
  .grid :global(small.bad) {
    color: var(--bad);
  }
  .grid :global(:is(small, p)) {
    overflow-wrap: anywhere;
  }
  .grid :global(:is(.required > .field > label, .required > legend)::after) {
    content: ' *' / '';
    color: var(--text-soft);
  }
</style>
