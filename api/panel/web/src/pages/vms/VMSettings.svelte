<script lang="ts">
  import { untrack } from 'svelte'
  import PlannedForm from '$/act/PlannedForm.svelte'
  import type { Fix } from '$/act/Sentence.svelte'
  import { toast } from '$/act/act.svelte'
  import { undo } from '$/act/undo'
  import type { Objects, Problem } from '$/api/client'
  import { editHref } from '$/form/href'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Conflict from '$/parts/Conflict.svelte'
  import Inputs from '$/parts/Inputs.svelte'
  import type { Input } from '$/parts/form'
  import { isNewer } from '$/parts/merge'
  import { route } from '$/route.svelte'
  import form from '$/texts/en/form'
  import objects from '$/texts/en/objects'
  import plans from '$/texts/en/plans'
  import { form as f, settings as s } from '$/texts/en/vms'
  import Advanced from './Advanced.svelte'
  import VMFile from './VMFile.svelte'
  import VMSections from './VMSections.svelte'
  import { restartVMs } from './actions'
  import { fixInForm } from './fixes'
  import { hrefOf } from './guest'
  import * as settings from './settings'

  interface Props {
    base: Objects['VM'] // the revision that guards the change
    values: Objects['VM'] // initial values: base, with the user's edits after a merge
    current: Objects['VM'] | undefined
    rebase: (merged: object) => void
  }
  let { base, values, current, rebase }: Props = $props()

  const before = untrack(() => values)
  const { name, tenant = 'default' } = before
  const nodes = follow('node')
  const sections = $derived(settings.sectionsOf(nodes.items.map((node) => node.name)))
  const inputs = [...settings.general, ...settings.cloudInit, ...settings.sectionsOf([]).flatMap((section) => section.inputs)]
  const devices = settings.bootDevices(before)

  let draft = $state(settings.startOf(inputs, before))
  let order = $state(settings.bootOrderOf(before))
  const users = $state(settings.itemsOf(settings.user, before.cloud_init?.users))
  const files = $state(settings.itemsOf(settings.file, before.cloud_init?.files))

  let removesSeed = $state(false)
  const made = $derived(settings.edited(inputs, draft, before))
  const vm = $derived.by(() => {
    const listed = settings.withItems(settings.withoutHidden(made.object, draft, before), $state.snapshot(users), $state.snapshot(files))
    return settings.pinned(settings.withBootOrder(removesSeed ? { ...listed, cloud_init: undefined } : listed, order))
  })
  let busy = $state(false)
  const outdated = $derived(!busy && isNewer(current, base))
  const waits = $derived(outdated ? form.conflict.waits : Object.values(made.errors)[0])
  const ordered = $derived([...order.map((id) => devices.find((one) => one.id === id)!), ...devices.filter(({ id }) => !order.includes(id))])

  function toggle(id: string): void {
    order = order.includes(id) ? order.filter((other) => other !== id) : [...order, id]
  }

  let planned = $state<{ save: () => void }>()
  let restartWith: Objects['VM'] | undefined // the values that "Save and restart" submitted

  function saveAndRestart(): void {
    restartWith = vm
    planned?.save()
  }

  function fixes(words: string[]): Fix | undefined {
    const restarts = words.slice(0, 3).join(' ') === `vm restart ${name}`
    return restarts ? { label: plans.fixes.restart, run: saveAndRestart } : fixInForm(name, draft, words)
  }

  function done(index: number): void {
    toast(f.saved(name), { undo: () => undo([{ kind: 'vm', name, tenant, index }]) })
    route.go(hrefOf(before))
    if (restartWith === vm) restartVMs([before])
  }
</script>

{#snippet list(field: 'users' | 'files', items: settings.Item<object>[], inputs: Input[], problem: Problem | undefined)}
  {#each items as item, i (item)}
    <fieldset>
      <legend>{s[field].title(i + 1)}</legend>
      <div class="fields"><Inputs {inputs} bind:draft={item.draft} {problem} within="cloud_init.{field}[{i}]." /></div>
      <Button look="quiet" icon="delete" onclick={() => items.splice(i, 1)}>{s[field].remove}</Button>
    </fieldset>
  {/each}
  <p><Button icon="plus" onclick={() => items.push(...settings.itemsOf(inputs, [{}]))}>{s[field].add}</Button></p>
{/snippet}

<PlannedForm
  title={f.editTitle(name)}
  above={{ title: name, href: hrefOf(before) }}
  change={{ method: 'PUT', path: `/v1/vms/${name}`, query: { tenant }, body: vm, ifMatch: `"${base.modified}"` }}
  ready={!waits}
  {waits}
  {fixes}
  bind:this={planned}
  bind:busy
  fields={inputs.map(({ field }) => field)}
  verb={f.save}
  {done}
>
  {#snippet children(problem)}
    {#if current && outdated}<Conflict {base} mine={vm} theirs={current} {rebase} />{/if}
    <Card title={f.machine}>
      {#snippet more()}<a href={editHref('vm', name, tenant)}>{objects.allSettings}</a>{/snippet}
      <div class="fields"><Inputs inputs={settings.general} bind:draft errors={made.errors} {problem} /></div>
    </Card>
    {#if devices.length}
      <Advanced title={s.boot.title}>
        <p class="soft">{s.boot.hint}</p>
        <ol>
          {#each ordered as { id, label }, i (id)}
            <li>
              <span class="soft number">{i < order.length ? i + 1 : '–'}</span>
              <label><input type="checkbox" checked={i < order.length} onchange={() => toggle(id)} />{label}</label>
              {#if i > 0 && i < order.length}
                <Button look="quiet" icon="up" label={s.boot.earlier(label)} onclick={() => order.splice(i - 1, 2, id, order[i - 1]!)} />
              {/if}
            </li>
          {/each}
        </ol>
      </Advanced>
    {/if}
    <Advanced title={s.sections.cloudInit} wrong={Object.keys({ ...problem?.fields, ...made.errors }).some((field) => field.startsWith('cloud_init'))}>
      <p class="soft">{s.cloudInitHint}</p>
      {#if before.cloud_init}<p><label><input type="checkbox" bind:checked={removesSeed} /> {s.removeCloudInit}</label></p>{/if}
      {@render list('users', users, settings.user, problem)}
      <div class="fields"><Inputs inputs={settings.cloudInit} bind:draft errors={made.errors} {problem} /></div>
      {@render list('files', files, settings.file, problem)}
    </Advanced>
    <VMSections defaultHypervisor={before.default_hypervisor} {sections} bind:draft errors={made.errors} {problem} />
  {/snippet}
  {#snippet side()}<VMFile vm={waits ? undefined : vm} {tenant} />{/snippet}
</PlannedForm>

<style>
  li,
  li label {
    display: flex;
    align-items: center;
    gap: var(--space-2);
    min-height: var(--control);
  }
  li span {
    width: var(--space-4);
  }
  fieldset {
    min-width: 0;
    margin: 0;
    border: 1px solid var(--line);
    border-radius: var(--radius);
  }
</style>
