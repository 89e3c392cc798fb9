<script lang="ts">
  import PlannedForm from '$/act/PlannedForm.svelte'
  import { toast } from '$/act/act.svelte'
  import { undo } from '$/act/undo'
  import { type Change, type Objects, api, data } from '$/api/client'
  import { bytes, number, parseBytes } from '$/format'
  import { follow } from '$/live/store.svelte'
  import Card from '$/parts/Card.svelte'
  import Copy from '$/parts/Copy.svelte'
  import Facts from '$/parts/Facts.svelte'
  import Field from '$/parts/Field.svelte'
  import { route } from '$/route.svelte'
  import { session } from '$/session/session.svelte'
  import t, { form as f } from '$/texts/en/vms'
  import { type Draft, draftOf, emptyDisk, lacksUser, newDraft, noDisk, vmOf } from './draft'

  // With a name it changes that VM; without, it makes one.
  let { tenant: given, name }: { tenant?: string; name?: string } = $props()

  const pause = 250 // ms without a change, after which it is written as HCL
  const tenant = $derived(given ?? session.tenant)
  const vms = follow('vm')
  const images = follow('image')
  const pools = follow('pool')
  const networks = follow('network')
  const firewalls = follow('firewall')
  const nodes = follow('node')

  const ofTenant = <T extends { tenant?: string; name: string }>(items: T[]): T[] => items.filter((item) => item.tenant === tenant)

  let before = $state.raw<Objects['VM'] | undefined>()
  let draft = $state<Draft>(newDraft())
  let touched = false

  // The VM is taken as it is when the form opens: its revision guards the change.
  $effect.pre(() => {
    const vm = name ? vms.get(`${tenant}/${name}`) : undefined
    if (!vm || before) return
    before = vm
    draft = draftOf(vm)
  })
  // The newest image is what most people want.
  $effect.pre(() => {
    const newest = ofTenant(images.items).sort((a, b) => (b.created ?? 0) - (a.created ?? 0))[0]
    if (!name && !touched && newest) {
      touched = true
      draft.image = newest.name
    }
  })

  const vm = $derived(vmOf(draft, before))
  const change = $derived<Change>(
    before
      ? { method: 'PUT', path: `/v1/vms/${before.name}`, query: { tenant }, body: vm, ifMatch: `"${before.modified}"` }
      : { method: 'POST', path: '/v1/vms', query: { tenant }, body: vm },
  )

  let usage = $state.raw<Objects['TenantUsage'] | undefined>()
  let text = $state('')

  $effect(() => {
    const body = { ...vm, tenant }
    if (!draft.name) return
    let current = true
    const timer = setTimeout(() => {
      data(api.POST('/v1/hcl/{kind}', { params: { path: { kind: 'vm' } }, body })).then(
        (file) => current && (text = file.text),
        () => current && (text = ''), // the plan says what is wrong
      )
    }, pause)
    return () => {
      current = false
      clearTimeout(timer)
    }
  })
  $effect(() => {
    data(api.GET('/v1/usage', { params: { query: { tenant } } })).then(
      (answer) => (usage = answer),
      () => (usage = undefined), // not everybody may see it
    )
  })

  const bounds = $derived.by(() => {
    const quota = (usage?.quota ?? {}) as Record<string, number | undefined>
    const total = (usage?.total ?? {}) as Record<string, number | undefined>
    return Object.entries(quota).flatMap(([field, whole]) => {
      if (typeof whole !== 'number') return []
      const show = field.endsWith('_bytes') ? (n: number) => bytes(n) : (n: number) => number(n)
      return [{ name: field.replace('_bytes', ''), value: f.left(show(Math.max(0, whole - (total[field] ?? 0))), show(whole)) }]
    })
  })
  const memoryError = $derived(parseBytes(draft.memory) === undefined ? f.notASize : undefined)
  const userError = $derived(lacksUser(draft) ? f.userMissing : undefined)
  const sizeError = $derived(draft.diskSize && parseBytes(draft.diskSize) === undefined ? f.notASize : undefined)

  function done(index: number): void {
    toast(before ? f.saved : f.created(vm.name), { undo: () => undo([{ kind: 'vm', name: vm.name, tenant, index }]) })
    route.go(`/vms/${tenant}/${vm.name}`)
  }
</script>

{#snippet choice(attributes: object, field: 'image' | 'pool' | 'network' | 'firewall' | 'node', options: [string, string][])}
  <select {...attributes} bind:value={draft[field]}>
    {#each options as [value, label] (value)}<option {value}>{label}</option>{/each}
  </select>
{/snippet}

<PlannedForm
  title={name ? f.editTitle(name) : f.title}
  above={name ? { title: name, href: `/vms/${tenant}/${name}` } : { title: t.title, href: '/vms' }}
  {change}
  ready={!!draft.name && !memoryError && !sizeError && !userError}
  fields={['name', 'cpus', 'memory_bytes', 'description', 'labels', ...(before ? [] : ['cloud_init.user_data'])]}
  verb={before ? f.save : f.create}
  {done}
>
  {#snippet children(problem)}
    <Card title={f.machine}>
      <div class="fields">
        {#if !before}
          <Field label={f.name} hint={f.nameHint} field="name" {problem}>
            <!-- svelte-ignore a11y_autofocus -->
            {#snippet children(attributes)}<input {...attributes} required maxlength="63" autocomplete="off" autocapitalize="none" spellcheck="false" autofocus bind:value={draft.name} />{/snippet}
          </Field>
        {/if}
        <Field label={f.description} field="description" {problem}>
          {#snippet children(attributes)}
            <textarea {...attributes} rows="2" maxlength="1024" bind:value={draft.description}></textarea>
          {/snippet}
        </Field>
        <Field label={f.cpus} field="cpus" {problem}>
          {#snippet children(attributes)}<input {...attributes} type="number" min="1" max="1024" required bind:value={draft.cpus} />{/snippet}
        </Field>
        <Field label={f.memory} field="memory_bytes" {problem} error={memoryError}>
          {#snippet children(attributes)}<input {...attributes} required bind:value={draft.memory} />{/snippet}
        </Field>
      </div>
    </Card>
    {#if !before}
      <Card title={f.storage}>
        <div class="fields">
          <Field label={f.image}>
            {#snippet children(attributes)}{@render choice(attributes, 'image', [...ofTenant(images.items).map((image): [string, string] => [image.name, image.name]), [emptyDisk, f.empty], [noDisk, f.noDisk]])}{/snippet}
          </Field>
          {#if draft.image !== noDisk}
            <Field label={f.diskSize} hint={draft.image === emptyDisk ? undefined : f.diskSizeHint} error={sizeError}>
              {#snippet children(attributes)}<input {...attributes} placeholder={draft.image === emptyDisk ? '10 GiB' : ''} bind:value={draft.diskSize} />{/snippet}
            </Field>
            {#if pools.items.length}
              <Field label={f.pool}>
                {#snippet children(attributes)}{@render choice(attributes, 'pool', pools.items.map((pool) => [pool.name, pool.name]))}{/snippet}
              </Field>
            {/if}
          {/if}
          <Field label={f.network}>
            {#snippet children(attributes)}{@render choice(attributes, 'network', [['', f.none], ...ofTenant(networks.items).map((network): [string, string] => [network.name, network.name])])}{/snippet}
          </Field>
          {#if draft.network}
            <Field label={f.firewall}>
              {#snippet children(attributes)}{@render choice(attributes, 'firewall', [['', f.none], ...ofTenant(firewalls.items).map((firewall): [string, string] => [firewall.name, firewall.name])])}{/snippet}
            </Field>
          {/if}
        </div>
      </Card>
      <Card title={f.access}>
        <div class="fields">
          <Field label={f.user} hint={f.userHint} error={userError}>
            {#snippet children(attributes)}<input {...attributes} autocomplete="off" autocapitalize="none" spellcheck="false" bind:value={draft.user} />{/snippet}
          </Field>
          <Field label={f.keys}>
            {#snippet children(attributes)}<textarea {...attributes} rows="2" spellcheck="false" bind:value={draft.keys}></textarea>{/snippet}
          </Field>
          <Field label={f.userData} hint={f.userDataHint} field="cloud_init.user_data" {problem}>
            {#snippet children(attributes)}
              <textarea {...attributes} rows="4" spellcheck="false" bind:value={draft.userData}></textarea>
            {/snippet}
          </Field>
        </div>
      </Card>
    {/if}
    <Card title={f.more}>
      <div class="fields">
        {#if nodes.items.length}
          <Field label={f.node}>
            {#snippet children(attributes)}{@render choice(attributes, 'node', [['', f.anywhere], ...nodes.items.map((node): [string, string] => [node.name, node.name])])}{/snippet}
          </Field>
        {/if}
        <Field label={f.ha}>
          {#snippet children(attributes)}
            <select {...attributes} bind:value={draft.ha}>{#each Object.entries(t.has) as [value, label] (value)}<option {value}>{label}</option>{/each}</select>
          {/snippet}
        </Field>
        <Field label={f.firmware}>
          {#snippet children(attributes)}<select {...attributes} bind:value={draft.firmware}>{#each Object.entries(f.firmwares) as [value, label] (value)}<option {value}>{label}</option>{/each}</select>{/snippet}
        </Field>
        <Field label={f.labels} hint={f.labelsHint} field="labels" {problem}>
          {#snippet children(attributes)}<textarea {...attributes} rows="2" spellcheck="false" bind:value={draft.labels}></textarea>{/snippet}
        </Field>
        {#if !before}<label class="tick"><input type="checkbox" bind:checked={draft.on} />{f.power}</label>{/if}
      </div>
    </Card>
  {/snippet}
  {#snippet side()}
    {#if bounds.length}<Card title={f.quota}><Facts facts={bounds} /></Card>{/if}
    {#if text && draft.name}
      <Card title={f.hcl}>
        {#snippet more()}<Copy {text} />{/snippet}
        <!-- svelte-ignore a11y_no_noninteractive_tabindex -->
        <pre tabindex="0">{text}</pre>
        <p class="soft small">{f.hclHint}</p>
      </Card>
    {/if}
  {/snippet}
</PlannedForm>

<style>
  .tick {
    display: flex;
    align-items: center;
    gap: var(--space-2);
  }
  pre {
    padding: var(--space-3);
    border-radius: var(--radius);
    background: var(--sunk);
    font-size: var(--type-small);
    overflow-x: auto;
  }
  .small {
    margin-top: var(--space-2);
    font-size: var(--type-small);
  }
</style>
