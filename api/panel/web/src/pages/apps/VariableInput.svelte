<script lang="ts">
  import type { Act } from '$/act/act.svelte'
  import type { Objects } from '$/api/client'
  import Picker from '$/form/Picker.svelte'
  import Field from '$/parts/Field.svelte'
  import FormDialog from '$/parts/FormDialog.svelte'
  import type { Body } from '$/parts/form'
  import t from '$/texts/en/apps'
  import secrets from '$/texts/en/secrets'
  import { createSecret, inputsOf } from '../secrets/secret'

  let { variable, tenant, value = $bindable() }: { variable: Objects['AppVariable']; tenant: string; value: string } = $props()

  let creating = $state(false)
  const { name, type = 'string', required, secret } = $derived(variable)
  const hint = $derived([variable.description, type.includes('(') && t.syntax(type)].filter(Boolean).join(' · '))
  // The picker also accepts other text, so a variable's name is enough to suggest objects.
  const refers = $derived(secret ? 'secret' : type === 'string' && ['network', 'pool', 'image'].includes(name) ? name : undefined)
  const place = $derived({ kind: 'app', path: name, tenant, editing: false, reveal: false, errors: {}, newSecret: () => (creating = true) })

  const create = (body: Body): Act => ({ ...createSecret(body), then: () => (value = String(body.name)) })
</script>

<Field label={required ? t.required(name) : name} {hint}>
  {#snippet children(attributes)}
    {#if refers || type === 'bool'}
      <Picker
        field={{ name, type: 'text', refers, required: required || !!variable.default, enum: refers ? undefined : ['true', 'false'] }}
        {value}
        {place}
        {attributes}
        set={(picked) => (value = String(picked ?? ''))}
      />
    {:else if type === 'number'}
      <input {...attributes} inputmode="decimal" bind:value />
    {:else}
      <textarea {...attributes} rows={Math.min(value.split('\n').length, 8)} autocapitalize="off" spellcheck="false" bind:value></textarea>
    {/if}
  {/snippet}
</Field>
{#if creating}<FormDialog title={secrets.create} inputs={inputsOf([tenant], tenant)} make={create} close={() => (creating = false)} />{/if}
