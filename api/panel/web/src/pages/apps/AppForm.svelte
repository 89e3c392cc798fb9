<script lang="ts">
  import type { Objects } from '$/api/client'
  import Select from '$/flow/Select.svelte'
  import { polled } from '$/live/polled.svelte'
  import Card from '$/parts/Card.svelte'
  import Field from '$/parts/Field.svelte'
  import Missing from '$/parts/Missing.svelte'
  import t from '$/texts/en/apps'
  import Review from './Review.svelte'
  import Source from './Source.svelte'
  import VariableInput from './VariableInput.svelte'
  import { changesOf, valueOf } from './request'

  // Installs an app, or upgrades an installed one.
  let { catalog, app, tenant, installed }: { catalog: string; app: string; tenant: string; installed?: Objects['App'] } = $props()

  let typedName = $state('')
  let version = $state('') // empty: the newest approved one
  let edited = $state.raw<Record<string, string>>({})
  const path = $derived(`/v1/app-offers/${catalog}/${app}?${new URLSearchParams({ tenant, ...(version && { version }) })}`)
  const answer = polled<Objects['AppOffer']>(() => path, undefined, false)

  let offer = $state.raw<Objects['AppOffer']>() // stays while another version loads, so that the form keeps its focus
  $effect.pre(() => {
    if (answer.now) offer = answer.now
  })

  const name = $derived(installed?.name ?? typedName.trim())
  const stored = $derived(installed?.variables ?? {})
  const declared = $derived(offer?.variables ?? [])
  const request = $derived({ ...(!installed && { catalog, app }), version: offer?.version, ...changesOf(declared, edited, stored) })
  const incomplete = $derived.by(() => {
    if (!answer.now) return answer.problem?.message ?? t.noPlan
    if (answer.now.unavailable) return t.unavailable(answer.now.unavailable)
    const missing = declared.filter((one) => one.required && !valueOf(one, edited, stored)).map((one) => one.name)
    if (!name) missing.unshift(t.name)
    return missing.length ? t.missing(missing) : undefined
  })
</script>

{#if offer}
  {#if offer.description}<p>{offer.description}</p>{/if}
  <div class="sides" data-draft>
    <Card title={t.settingsIn(tenant)}>
      {#if !installed}
        <Field label={t.name} hint={t.nameHint}>
          {#snippet children(attributes)}<input {...attributes} required autocapitalize="off" bind:value={typedName} />{/snippet}
        </Field>
      {/if}
      <Select
        label={t.version}
        hint={installed && t.installedVersion(installed.version)}
        options={[...(offer.versions ?? []), offer.version]}
        bind:value={() => version || (offer?.version ?? ''), (chosen) => (version = chosen)}
      />
      {#each declared as variable (variable.name)}
        <VariableInput
          {variable}
          {tenant}
          bind:value={() => valueOf(variable, edited, stored), (value) => (edited = { ...edited, [variable.name]: value })}
        />
      {/each}
    </Card>
    <Review action={installed ? 'upgrade' : 'install'} {tenant} {name} {request} {incomplete} />
  </div>
  <Source title={t.source} text={offer.hcl} />
{:else}
  <Missing loaded={false} problem={answer.problem} />
{/if}

<style>
  .sides {
    display: grid;
    grid-template-columns: minmax(0, 2fr) minmax(0, 3fr);
    align-items: start;
    gap: var(--space-4);
  }
  .sides > :global(section > * + *) {
    margin-top: var(--space-3);
  }
  @media (max-width: 1000px) {
    .sides {
      grid-template-columns: minmax(0, 1fr);
    }
  }
</style>
