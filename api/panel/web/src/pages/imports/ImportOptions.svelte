<script lang="ts">
  import Select from '$/flow/Select.svelte'
  import { follow } from '$/live/store.svelte'
  import { usableStorage } from '$/pages/storage/usable.svelte'
  import Card from '$/parts/Card.svelte'
  import Field from '$/parts/Field.svelte'
  import flow from '$/texts/en/flow'
  import t from '$/texts/en/imports'
  import type { Import } from './import.svelte'

  let { source }: { source: Import } = $props()

  const usable = usableStorage(() => source.tenant)
  const nodes = follow('node')
  const networks = follow('network')
  const { options, choices } = $derived(source)

  const namesOf = (objects: { name: string }[]): string[] => objects.map(({ name }) => name).sort()
  const orNone = (names: string[], none: string) => ({ ...Object.fromEntries(names.map((name) => [name, name])), none })
  const targets = $derived(orNone(namesOf(networks.items.filter(({ tenant }) => tenant === source.tenant)), t.dropNIC))
  const disks = $derived(new Set([...Object.keys(options.disks), ...(choices.disks ?? [])]))
  const variants = $derived([
    { field: 'main', values: choices.main ?? [], empty: flow.choose },
    { field: 'vm', values: choices.vms ?? [], empty: flow.choose },
    { field: 'deployment', values: choices.deployments ?? [], empty: t.default },
  ] as const)

  function set(map: Record<string, string>, key: string, value: string): void {
    if (value) map[key] = value
    else delete map[key]
  }
</script>

<Card>
  <div class="flow-fields">
    {#each variants.filter(({ values }) => values.length > 1) as { field, values, empty } (field)}
      <Select
        label={t.variants[field]}
        {empty}
        options={values}
        bind:value={() => options[field] ?? '', (value) => source.select(field, value)}
      />
    {/each}
    <Field label={t.name} hint={t.nameHint}>
      {#snippet children(attributes)}<input {...attributes} autocomplete="off" spellcheck="false" bind:value={options.name} />{/snippet}
    </Field>
    <Select
      label={t.pool}
      empty={t.default}
      options={namesOf(usable.pools)}
      bind:value={() => options.pool ?? '', (value) => (options.pool = value)}
    />
    <Select
      label={t.node}
      empty={t.automatic}
      options={namesOf(nodes.items)}
      bind:value={() => options.node ?? '', (value) => (options.node = value)}
    />
    <Select
      label={t.macs}
      hint={t.macsHint}
      options={t.macOptions}
      bind:value={() => (options.new_macs ? 'new' : 'keep'), (value) => (options.new_macs = value === 'new')}
    />
    <Select
      label={t.firstBoot}
      hint={t.firstBootHint}
      empty={t.automatic}
      options={t.firstBootOptions}
      bind:value={() => String(options.skip_first_boot ?? ''), (value) => (options.skip_first_boot = value ? value === 'true' : undefined)}
    />
    {#each choices.networks ?? [] as network (network)}
      <Select
        label={t.network(network)}
        empty={t.automatic}
        options={targets}
        bind:value={() => options.networks[network] ?? '', (value) => set(options.networks, network, value)}
      />
    {/each}
    {#each disks as disk (disk)}
      <Select
        label={t.disk(disk)}
        empty={flow.choose}
        options={orNone([...source.files.keys()], t.dropDisk)}
        bind:value={() => options.disks[disk] ?? '', (value) => set(options.disks, disk, value)}
      />
    {/each}
  </div>
</Card>
{#if choices.properties?.length}
  <Card title={t.properties}>
    <div class="flow-fields">
      {#each choices.properties as { key, secret, required, default: placeholder } (key)}
        <Field label={key} hint={secret ? t.secretHint : undefined} error={required && !options.properties[key] ? t.required : undefined}>
          {#snippet children(attributes)}
            <input
              {...attributes}
              {placeholder}
              type={secret ? 'password' : 'text'}
              autocomplete={secret ? 'new-password' : 'off'}
              spellcheck="false"
              bind:value={() => options.properties[key] ?? '', (value) => set(options.properties, key, value)}
            />
          {/snippet}
        </Field>
      {/each}
    </div>
  </Card>
{/if}
