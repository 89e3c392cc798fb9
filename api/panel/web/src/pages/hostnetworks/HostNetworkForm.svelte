<script lang="ts">
  import PlannedForm from '$/act/PlannedForm.svelte'
  import type { Change, Objects } from '$/api/client'
  import { polled } from '$/live/polled.svelte'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Conflict from '$/parts/Conflict.svelte'
  import Inputs from '$/parts/Inputs.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import { type Draft, type Input, bodyOf, draftOf } from '$/parts/form'
  import { isNewer } from '$/parts/merge'
  import { route } from '$/route.svelte'
  import form from '$/texts/en/form'
  import t from '$/texts/en/hostnetworks'
  import { drain } from '../nodes/node'
  import { ifupdownInput, input, ipInputs, linkInputs, lowerOf } from './interface'

  let { name }: { name: string } = $props()

  const nodes = follow('node')
  const networks = follow('host_network')
  const host = polled<Objects['HostNetworkStatus']>(() => `/v1/host_networks/${name}/status`)
  const above = $derived({ title: name, href: `/host-networks/${name}` })
  const general = [input('confirm_within_ns', 'span', { hint: t.hints.confirm })]

  // The declaration is taken as it is when the form opens: its revision guards the change.
  let before = $state.raw<Objects['HostNetwork']>()
  let busy = $state(false)
  const current = $derived(networks.get(name))
  const outdated = $derived(!busy && isNewer(current, before ?? { modified: 0 }))
  let settings = $state<Draft>()
  let drafts = $state<Draft[]>([])
  $effect.pre(() => {
    if (settings || !networks.loaded || !host.now) return
    load(current ?? { name, interfaces: host.now.managed })
  })

  function load(network: Objects['HostNetwork']): void {
    before = current
    settings = draftOf(general, network)
    drafts = (network.interfaces ?? []).map((one) => draftFor(one, one))
  }

  const allInputs = (type: string): Input[] => [...linkInputs(type, []), ...ipInputs, ifupdownInput]

  function draftFor(one: Objects['HostInterface'], declared: object = {}): Draft {
    const type = one.type ?? ''
    return { ...draftOf(allInputs(type), one), name: one.name, type, kept: JSON.stringify(declared) }
  }

  /** baseOf returns the interface as it was declared, so that untouched settings stay exact. */
  const baseOf = (draft: Draft): object => ({ ...(JSON.parse(String(draft.kept)) as object), name: draft.name, type: draft.type || undefined })

  const names = $derived([...new Set(drafts.map((draft) => String(draft.name)))])
  const others = $derived((host.now?.links ?? []).filter((link) => !names.includes(link.name)))
  const portsOf = (draft: Draft): string[] => (draft.ports ?? []) as string[]
  const hasIP = (draft: Draft): boolean => ipInputs.some(({ field }) => draft[field])

  function inputsOf(draft: Draft): Input[] {
    const isPort = drafts.some((other) => portsOf(other).includes(String(draft.name)))
    const choices = [...new Set([...names, ...portsOf(draft), ...others.filter((link) => !link.type).map((link) => link.name)])].filter((one) => one !== draft.name)
    const extra = draft.ifupdown_options || host.now?.backend.startsWith('ifupdown') ? [ifupdownInput] : []
    return [...linkInputs(String(draft.type), choices), ...(isPort && !hasIP(draft) ? [] : ipInputs), ...extra]
  }

  /** manage declares an existing interface as it is, with those that it is connected to. */
  function manage(link: Objects['HostLink']): void {
    if (names.includes(link.name)) return
    drafts.push(draftFor(link))
    others.filter((other) => lowerOf(link).includes(other.name) || lowerOf(other).includes(link.name)).forEach(manage)
  }

  /** manageLower declares the interfaces that the user has just chosen as ports or as the parent. */
  function manageLower(draft: Draft): void {
    others.filter((link) => portsOf(draft).includes(link.name) || draft.parent === link.name).forEach(manage)
  }

  function add(type: string): void {
    const prefix = type === 'bridge' ? 'br' : type
    let n = 0
    while (names.includes(prefix + n) || others.some((link) => link.name === prefix + n)) n++
    drafts.push(draftFor({ name: prefix + n, type, bond_mode: 'active-backup', hash_policy: 'layer2' }))
  }

  function swapIP(a: Draft, b: Draft): void {
    for (const { field } of ipInputs) [a[field], b[field]] = [b[field] ?? '', a[field] ?? '']
  }

  const made = $derived(drafts.map((draft) => bodyOf(allInputs(String(draft.type)), draft, baseOf(draft))))
  const whole = $derived(bodyOf(general, settings ?? {}, before ?? { name }))
  const body = $derived({ ...whole.body, interfaces: made.map((one) => one.body) })
  const change = $derived<Change>(
    before
      ? { method: 'PUT', path: `/v1/host_networks/${name}`, body, ifMatch: `"${before.modified}"` }
      : { method: 'POST', path: '/v1/host_networks', body },
  )
  const invalid = $derived(drafts.length ? [whole, ...made].flatMap((one) => Object.values(one.errors))[0] : t.first)
  const fields = $derived(drafts.flatMap((draft, i) => inputsOf(draft).map(({ field }) => `interfaces[${i}].${field}`)))
  const waits = $derived(outdated ? form.conflict.waits : invalid)
</script>

<PlannedForm
  title={t.editTitle(name)}
  {above}
  {change}
  ready={!waits}
  {waits}
  bind:busy
  {fields}
  verb={t.apply}
  done={() => route.go(above.href)}
>
  {#snippet children(problem)}
    {#if host.problem}<ProblemView problem={host.problem} />{/if}
    {#if settings && current && outdated}
      <Conflict base={before ?? { name }} mine={$state.snapshot(body)} theirs={current} rebase={(merged) => load({ ...merged, name })} />
    {/if}
    {#each drafts as draft, i (draft)}
      {const port = $derived(drafts.find((other) => portsOf(draft).includes(String(other.name)) && hasIP(other)))}
      <Card title={String(draft.name)}>
        {#snippet more()}
          <Button look="quiet" icon="delete" label={t.remove(String(draft.name))} onclick={() => drafts.splice(i, 1)} />
        {/snippet}
        <div class="fields" onchange={() => manageLower(draft)}>
          <Inputs inputs={inputsOf(draft)} bind:draft={drafts[i]!} errors={made[i]?.errors} {problem} within="interfaces[{i}]." />
        </div>
        {#if port && !hasIP(draft)}<Button icon="move" onclick={() => swapIP(draft, port)}>{t.takeIP(String(port.name))}</Button>{/if}
      </Card>
    {/each}
    {#if settings}
      <Card>
        <div class="add">
          {#each others as link (link.name)}<Button icon="edit" onclick={() => manage(link)}>{t.manage(link.name)}</Button>{/each}
          {#each Object.entries(t.add) as [type, label] (type)}<Button icon="plus" onclick={() => add(type)}>{label}</Button>{/each}
        </div>
        <Inputs inputs={general} bind:draft={settings} errors={whole.errors} {problem} />
      </Card>
    {/if}
  {/snippet}
  {#snippet side()}
    {const node = $derived(nodes.get(name))}
    {#if node && !waits}<Button icon="move" onclick={() => drain(node)}>{t.drain}</Button>{/if}
  {/snippet}
</PlannedForm>

<style>
  .add {
    display: flex;
    flex-wrap: wrap;
    gap: var(--space-2);
    margin-bottom: var(--space-3);
  }
</style>
