<script lang="ts">
  import { plainError } from '$/act/wording'
  import type { Problem } from '$/api/client'
  import t from '$/texts/en/parts'
  import Amount from './Amount.svelte'
  import Field from './Field.svelte'
  import { type Draft, type Input, ownerOf } from './form'

  interface Props {
    inputs: readonly Input[]
    draft: Draft
    errors?: Record<string, string>
    problem?: Problem
    groups?: Record<string, string> // headings, by the field that they stand above
    within?: string // where the fields are in the API, as rules[0].
    edited?: boolean // the object is there: its name stays
  }
  let { inputs, draft = $bindable(), errors = {}, problem, groups = {}, within = '', edited = false }: Props = $props()

  const id = $props.id()

  const labels = $derived(Object.fromEntries(inputs.flatMap(({ field, label }) => namesOf(field).map((name) => [name, `“${label}”`]))))

  /** namesOf returns how errors call a field: as in JSON, and as in HCL. */
  function namesOf(field: string): string[] {
    const name = field.replace(/.*\./, '')
    return [name, name.replace(/_(bytes|ns)$/, '')]
  }

  function wrong(input: Input): string | undefined {
    const found = Object.entries(problem?.fields ?? {}).find(([name]) => ownerOf(name, [within + input.field]))
    return errors[input.field] ?? (found && plainError(found[1], labels))
  }

  function toggle(field: string, value: string): void {
    const chosen = draft[field] as string[]
    draft[field] = chosen.includes(value) ? chosen.filter((one) => one !== value) : [...chosen, value]
  }
</script>

{#each inputs.filter((input) => !input.shown || input.shown(draft)) as input (input.field)}
  {#if groups[input.field]}<h3>{groups[input.field]}</h3>{/if}
  {#if input.type === 'check'}
    <label class="check">
      <input type="checkbox" checked={draft[input.field] === true} onchange={(event) => (draft[input.field] = event.currentTarget.checked)} />
      <span>{input.label}{#if wrong(input)}<small class="bad">{wrong(input)}</small>{:else if input.hint}<small class="soft">{input.hint}</small>{/if}</span>
    </label>
  {:else if input.type === 'some'}
    <fieldset aria-describedby={wrong(input) || input.hint ? `${id}-${input.field}` : undefined}>
      <legend>{input.label}</legend>
      {#each input.options ?? [] as option (option.value)}
        <label><input type="checkbox" required={input.required && !(draft[input.field] as string[]).length} checked={(draft[input.field] as string[]).includes(option.value)} onchange={() => toggle(input.field, option.value)} />{option.label ?? option.value}</label>
      {/each}
      {#if wrong(input) || input.hint}<small id="{id}-{input.field}" class={wrong(input) ? 'bad' : 'soft'}>{wrong(input) ?? input.hint}</small>{/if}
    </fieldset>
  {:else}
    <Field label={input.label} hint={input.hint} error={wrong(input)}>
      {#snippet children(attributes)}
        {#if input.type === 'choice'}
          <select {...attributes} required={input.required} bind:value={draft[input.field]}>
            {#if !input.options?.some((option) => option.value === draft[input.field])}<option value={draft[input.field]}>{draft[input.field] || t.form.choose}</option>{/if}
            {#each input.options ?? [] as option (option.value)}<option value={option.value}>{option.label ?? option.value}</option>{/each}
          </select>
        {:else if input.type === 'long'}
          <textarea {...attributes} rows="4" required={input.required} spellcheck="false" bind:value={draft[input.field]}></textarea>
        {:else if input.type === 'secret'}
          <textarea {...attributes} class="secret" rows="4" required={input.required} autocomplete="off" spellcheck="false" bind:value={draft[input.field]}></textarea>
        {:else if input.type === 'size' || input.units}
          <Amount
            label={input.label}
            attributes={{ ...attributes, required: input.required }}
            units={input.units}
            unit={input.units?.[0]}
            bind:value={() => String(draft[input.field] ?? ''), (text) => (draft[input.field] = text)}
          />
        {:else if input.type === 'time'}
          <input {...attributes} type="time" required={input.required} bind:value={draft[input.field]} />
        {:else if input.type === 'moment'}
          <input {...attributes} type="datetime-local" bind:value={draft[input.field]} />
        {:else if input.type === 'password'}
          <input {...attributes} type="password" required={input.required} autocomplete={input.present ? 'current-password' : 'new-password'} bind:value={draft[input.field]} />
        {:else}
          <input
            {...attributes}
            required={input.required}
            readonly={edited && input.field === 'name'}
            inputmode={input.type === 'number' ? 'decimal' : undefined}
            autocomplete="off"
            autocapitalize="off"
            spellcheck="false"
            list={input.suggest ? `${id}-${input.field}-list` : undefined}
            bind:value={draft[input.field]}
          />
          {#if input.suggest}<datalist id="{id}-{input.field}-list">{#each input.suggest as one (one)}<option value={one}></option>{/each}</datalist>{/if}
        {/if}
      {/snippet}
    </Field>
  {/if}
{/each}

<style>
  .check,
  fieldset label {
    display: flex;
    gap: var(--space-2);
    align-items: baseline;
    cursor: pointer;
  }
  small {
    display: block;
    font-size: var(--type-small);
  }
  fieldset {
    display: flex;
    flex-wrap: wrap;
    gap: var(--space-1) var(--space-4);
    margin: 0;
    padding: 0;
    border: 0;
  }
  fieldset small {
    flex-basis: 100%;
  }
  legend {
    margin-bottom: 5px;
    padding: 0;
    font-weight: 500;
  }
  .bad {
    color: var(--bad);
  }
  .secret:not(:focus) {
    color: transparent;
    text-shadow: 0 0 7px var(--text-soft);
  }
  input[readonly] {
    color: var(--text-soft);
  }
</style>
