<script lang="ts">
  import { untrack } from 'svelte'
  import PlannedForm from '$/act/PlannedForm.svelte'
  import type { Fix } from '$/act/Sentence.svelte'
  import { toast } from '$/act/act.svelte'
  import { undo } from '$/act/undo'
  import { type Change } from '$/api/client'
  import { bytes } from '$/format'
  import { polled } from '$/live/polled.svelte'
  import { follow } from '$/live/store.svelte'
  import { type Medium, omittedISOs, preselected } from '$/pages/images/media'
  import { offersOf } from '$/pages/images/offers.svelte'
  import { type NewSecret, discard, store } from '$/pages/secrets/beside'
  import { random } from '$/pages/secrets/value'
  import { usableStorage } from '$/pages/storage/usable.svelte'
  import Amount from '$/parts/Amount.svelte'
  import Card from '$/parts/Card.svelte'
  import Field from '$/parts/Field.svelte'
  import Inputs from '$/parts/Inputs.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import { route } from '$/route.svelte'
  import { session } from '$/session/session.svelte'
  import parts from '$/texts/en/parts'
  import plans from '$/texts/en/plans'
  import t, { form as f } from '$/texts/en/vms'
  import CloneChoice from './CloneChoice.svelte'
  import VMFile from './VMFile.svelte'
  import VMSections from './VMSections.svelte'
  import { type Defaults, type Setup, baseOf, defaultsPath, errorsOf, rebased, setupOf, warningsOf, withHotplug, withPassword, withSetup } from './draft'
  import { fixInForm } from './fixes'
  import { vmName } from './name'
  import { edited, general, ha, sectionsOf, startOf, userData, withoutHidden } from './settings'

  const tenants = follow('tenant')
  const networks = follow('network')
  const firewalls = follow('firewall')
  const nodes = follow('node')

  let typedName = $state('')
  const name = $derived(vmName(typedName))
  let on = $state(true)
  let tenant = $derived(session.tenant)
  const tenantNames = $derived(session.tenants.length ? session.tenants : tenants.items.map((one) => one.name))
  const offers = offersOf(() => tenant)
  const usable = usableStorage(() => tenant)
  const namesOf = (items: { tenant?: string; name: string }[]): string[] => items.filter((one) => one.tenant === tenant).map((one) => one.name)

  const essential = [...general.slice(0, 3), ha]
  const advanced = $derived([{ title: f.about, inputs: general.slice(3) }, ...sectionsOf(nodes.items.map((node) => node.name))])
  const sections = $derived(advanced.map(({ title, inputs }) => ({ title, inputs: inputs.filter((input) => input !== ha) })))
  const inputs = $derived([...essential, ...userData, ...sections.flatMap((section) => section.inputs)])
  const draftFor = (os: unknown, from: Defaults) => untrack(() => startOf(inputs, { ...from, os }))
  let defaults = $state.raw<Defaults>({})
  let start = $state.raw(draftFor('linux', {}))
  let draft = $state(draftFor('linux', {}))

  // What the user has not picked follows the tenant, the source and the operating system.
  let picked = $state<Partial<Setup>>({})
  $effect.pre(() => {
    void tenant
    for (const field of ['image', 'iso', 'drivers', 'pool', 'network', 'firewall', 'address'] as const) untrack(() => delete picked[field])
  })
  const source = $derived(picked.source ?? (draft.os === 'windows' ? 'iso' : 'image'))
  const image = $derived(picked.image ?? preselected(offers.all, 'disk'))
  const path = $derived(offers.loaded ? defaultsPath(tenant, String(draft.os), source, image, String(draft.hypervisor)) : undefined)
  const answer = polled<Defaults>(() => path, () => [usable.pools, networks.items])
  const setup = $derived<Setup>({ ...setupOf(source, image, defaults), ...(draft.os === 'windows' && picked.password && { user: 'Administrator' }), ...picked })

  function useDefaults(next: Defaults): void {
    const nextStart = draftFor(draft.os, next)
    draft = rebased(draft, start, nextStart)
    start = nextStart
    defaults = next
  }

  $effect.pre(() => {
    const next = answer.now
    if (next) untrack(() => useDefaults(next))
  })

  const made = $derived(edited(inputs, draft, baseOf(start.os, defaults), start))
  const sized = polled<Defaults>(() => path && `${path}&cpus=${made.object.cpus}&memory_bytes=${made.object.memory_bytes}`, undefined, false)
  let wantsHotplug = $state<boolean>()
  const hotplug = $derived(!!defaults.hotplug && (wantsHotplug ?? !!defaults.hotplug.supported))
  const machine = $derived(withHotplug(withoutHidden(made.object, draft), hotplug ? sized.now?.hotplug : undefined))
  const vm = $derived(withSetup({ ...machine, name, power: on ? undefined : 'off' }, setup, defaults.user))
  const inFile = $derived(setup.source === 'image' && setup.password ? withPassword(vm, `${name.slice(0, 54)}-password`) : vm)
  const errors = $derived(errorsOf(setup, draft.os))
  const loaded = $derived(offers.loaded && networks.loaded && usable.loaded && !!(answer.now ?? answer.problem))
  const measured = $derived(!hotplug || !!(sized.now ?? sized.problem))
  const waits = $derived(loaded && measured ? Object.values({ ...errors, ...made.errors })[0] : parts.loading)
  const ready = $derived(loaded && !!name && !waits)

  const warnings = $derived(loaded ? warningsOf(vm, setup.password).filter((text) => !ready || text !== f.noNetwork) : []) // the plan has that one too

  function fixes(words: string[]): Fix | undefined {
    if (words[1] !== 'nic') return fixInForm(name, draft, words)
    return { label: plans.fixes.network, run: () => document.querySelector<HTMLElement>('select[name=network]')?.focus() }
  }

  function choose(field: 'pool' | 'network' | 'firewall', value: string): void {
    picked[field] = value
    if (field === 'network') delete picked.address
  }

  let stored: { of: string; secret: NewSecret } | undefined // an attempt after an unknown outcome uses the same secret

  async function storePassword(change: Change): Promise<Change> {
    if (setup.source !== 'image' || !setup.password) return change
    const of = JSON.stringify([tenant, name, setup.password])
    if (stored?.of !== of) {
      const suffix = random().slice(0, 6).toLowerCase()
      const secret = { name: `${name.slice(0, 47)}-password-${suffix}`, tenant, description: f.passwordOf(name) }
      await store(secret, setup.password, { ...change, body: withPassword(vm, secret.name) })
      stored = { of, secret }
    }
    return { ...change, body: withPassword(vm, stored.secret.name) }
  }

  async function discardPassword(): Promise<void> {
    if (stored) await discard(stored.secret)
    stored = undefined
  }

  function done(index: number): void {
    const created = { kind: 'vm', name, tenant, index }
    toast(f.created(name), { undo: () => undo([created]) })
    route.go(`/vms/${tenant}/${name}${setup.source === 'iso' && on ? '/console' : ''}`)
  }
</script>

{#snippet choice(field: 'pool' | 'network' | 'firewall', names: string[])}
  <Field label={f[field]}>
    {#snippet children(attributes)}
      <select {...attributes} name={field} value={setup[field]} onchange={(event) => choose(field, event.currentTarget.value)}>
        {#if field !== 'pool'}<option value="">{f.none}</option>{/if}
        {#each names as one (one)}<option>{one}</option>{/each}
      </select>
    {/snippet}
  </Field>
{/snippet}

{#snippet media(field: 'image' | 'iso' | 'drivers', medium: Medium, hint?: string)}
  <Field label={f[field]} {hint}>
    {#snippet children(attributes)}
      <select {...attributes} value={setup[field]} onchange={(event) => (picked[field] = event.currentTarget.value)}>
        <option value="">{field === 'drivers' ? f.none : f.choose}</option>
        {#each Object.entries(f.origins) as [origin, label] (origin)}
          {const group = $derived(offers.all.filter((offer) => offer.origin === origin && offer.medium === medium))}
          {#if group.length}
            <optgroup {label}>{#each group as offer (offer.name)}<option value={offer.name}>{offer.label}</option>{/each}</optgroup>
          {/if}
        {/each}
      </select>
    {/snippet}
  </Field>
{/snippet}

<PlannedForm
  title={f.title}
  above={{ title: t.title, href: '/vms' }}
  change={{ method: 'POST', path: '/v1/vms', query: { tenant }, body: vm }}
  {ready}
  {waits}
  fields={['name', 'nics[0].addresses', ...inputs.map(({ field }) => field)]}
  {warnings}
  {fixes}
  prepare={storePassword}
  unprepare={discardPassword}
  verb={f.create}
  {done}
>
  {#snippet actions()}<CloneChoice {tenant} {name} />{/snippet}
  {#snippet children(problem)}
    <Card title={f.machine}>
      <div class="fields">
        <Field label={f.name} hint={name === typedName ? f.nameHint : f.savedAs(name)} field="name" {problem}>
          {#snippet children(attributes)}
            <!-- svelte-ignore a11y_autofocus -->
            <input {...attributes} required maxlength="63" autocomplete="off" autocapitalize="none" spellcheck="false" autofocus bind:value={typedName} />
          {/snippet}
        </Field>
        <Field label={t.tenant}>
          {#snippet children(attributes)}
            <select {...attributes} bind:value={tenant}>{#each new Set([...tenantNames, tenant]) as one (one)}<option>{one}</option>{/each}</select>
          {/snippet}
        </Field>
        <Inputs inputs={essential} bind:draft errors={made.errors} {problem} />
        <label class="tick"><input type="checkbox" bind:checked={on} />{f.power}</label>
        {#if defaults.hotplug}
          <label class="tick">
            <input type="checkbox" bind:checked={() => hotplug, (value) => (wantsHotplug = value)} />
            <span>
              {f.hotplug}
              {#if hotplug}<small class="soft">{f.hotplugLimits(vm.cpus_max ?? vm.cpus, bytes(vm.memory_max_bytes ?? vm.memory_bytes))}</small>{/if}
            </span>
          </label>
        {/if}
      </div>
    </Card>
    <Card title={f.storage}>
      <div class="sources" role="radiogroup" aria-label={f.source}>
        {#each ['image', 'iso', 'none'] as const as source (source)}
          <label class="tick">
            <input type="radio" name="source" checked={setup.source === source} onchange={() => (picked.source = source)} />{f.sources[source]}
          </label>
        {/each}
      </div>
      <div class="fields">
        {#if setup.source === 'image'}{@render media('image', 'disk', f.imageHint)}{/if}
        {#if setup.source === 'iso'}
          {@render media('iso', 'iso', [f.isoHint, omittedISOs(offers.all)].filter(Boolean).join('. '))}
          {#if draft.os === 'windows'}{@render media('drivers', 'iso', f.driversHint)}{/if}
        {/if}
        <Field label={f.diskSize} hint={f.diskSizeHints[setup.source]} error={errors.diskSize}>
          {#snippet children(attributes)}
            <Amount label={f.diskSize} {attributes} bind:value={() => setup.diskSize, (value) => (picked.diskSize = value)} />
          {/snippet}
        </Field>
        {#if usable.pools.length && vm.disks}{@render choice('pool', [...new Set([...usable.pools.map((pool) => pool.name), setup.pool])])}{/if}
        {@render choice('network', namesOf(networks.items))}
        {#if setup.network}
          <Field label={f.address} hint={f.addressHint} field="nics[0].addresses" {problem}>
            {#snippet children(attributes)}
              <input {...attributes} autocomplete="off" spellcheck="false" bind:value={() => setup.address ?? '', (value) => (picked.address = value)} />
            {/snippet}
          </Field>
          {@render choice('firewall', namesOf(firewalls.items))}
        {/if}
      </div>
    </Card>
    {#if setup.source === 'image'}
      <Card title={f.access}>
        <div class="fields">
          <Field label={f.user} hint={f.userHint} error={errors.user}>
            {#snippet children(attributes)}
              <input {...attributes} autocomplete="off" autocapitalize="none" spellcheck="false" bind:value={() => setup.user, (value) => (picked.user = value)} />
            {/snippet}
          </Field>
          <Field label={f.password} hint={draft.os === 'windows' ? f.windowsPasswordHint : f.passwordHint} error={errors.password}>
            {#snippet children(attributes)}
              <input {...attributes} type="password" autocomplete="new-password" bind:value={() => setup.password ?? '', (value) => (picked.password = value)} />
            {/snippet}
          </Field>
          <Field label={f.keys}>
            {#snippet children(attributes)}
              <textarea {...attributes} rows="2" spellcheck="false" bind:value={() => setup.keys, (value) => (picked.keys = value)}></textarea>
            {/snippet}
          </Field>
          <Inputs inputs={userData} bind:draft {problem} />
        </div>
      </Card>
    {/if}
    <VMSections defaultHypervisor={defaults.default_hypervisor} {sections} bind:draft errors={made.errors} {problem} />
  {/snippet}
  {#snippet side()}
    {#if answer.problem}<ProblemView problem={answer.problem} />{/if}
    <VMFile vm={ready ? inFile : undefined} {tenant} />
  {/snippet}
</PlannedForm>

<style>
  small {
    display: block;
  }
  .tick {
    display: flex;
    align-items: center;
    align-self: end;
    gap: var(--space-2);
    min-height: var(--control);
  }
  .sources {
    display: flex;
    flex-wrap: wrap;
    gap: 0 var(--space-5);
    margin-bottom: var(--space-3);
  }
</style>
