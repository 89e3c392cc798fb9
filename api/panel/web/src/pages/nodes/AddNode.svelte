<script lang="ts">
  import { type Objects, type Problem, problemOf, send } from '$/api/client'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Copy from '$/parts/Copy.svelte'
  import Dialog from '$/parts/Dialog.svelte'
  import Field from '$/parts/Field.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import parts from '$/texts/en/parts'
  import t from '$/texts/en/nodes'
  import { joinCommand, tokenRequest } from './node'

  let { close }: { close: () => void } = $props()

  const nodes = follow('node')
  const a = t.add
  const start = 'systemctl enable --now debvisor'
  let witness = $state(false)
  let minutes = $state('15')
  let token = $state('')
  let busy = $state(false)
  let problem = $state.raw<Problem | undefined>()

  // A node that lives lets the new one in.
  const address = $derived(nodes.items.find((node) => node.lease === 'live')?.address ?? location.host)
  const command = $derived(token && joinCommand(token, address, witness))

  async function make(): Promise<void> {
    busy = true
    try {
      token = (await send<Objects['ShownSecret']>(tokenRequest(witness, minutes))).answer.token ?? ''
      problem = undefined
    } catch (cause) {
      problem = problemOf(cause)
    }
    busy = false
  }
</script>

<Dialog title={a.title} {close}>
  <p class="soft">{a.about}</p>
  {#if problem}<ProblemView {problem} />{/if}
  {#if token}
    <p>{a.run}</p>
    <div class="command"><code>{command}</code><Copy text={command} /></div>
    <p>{a.start}</p>
    <div class="command"><code>{start}</code><Copy text={start} /></div>
    <p class="soft">{a.installer}</p>
  {:else}
    <Field label={a.ttl} hint={a.ttlHint}>
      {#snippet children(field)}
        <select {...field} bind:value={minutes}>
          {#each a.ttls as { value, label } (value)}<option {value}>{label}</option>{/each}
        </select>
      {/snippet}
    </Field>
    <label><input type="checkbox" bind:checked={witness} /><span>{a.witness}<small class="soft">{a.witnessHint}</small></span></label>
  {/if}
  {#snippet footer()}
    <Button onclick={close}>{token ? parts.close : parts.cancel}</Button>
    {#if !token}<Button look="primary" {busy} onclick={make}>{a.make}</Button>{/if}
  {/snippet}
</Dialog>

<style>
  .command {
    display: flex;
    align-items: start;
    gap: var(--space-2);
  }
  code {
    flex: 1;
    min-width: 0;
    padding: var(--space-2) var(--space-3);
    border-radius: var(--radius);
    background: var(--sunk);
    overflow-wrap: anywhere;
  }
  label {
    display: flex;
    align-items: baseline;
    gap: var(--space-2);
  }
  small {
    display: block;
    font-size: var(--type-small);
  }
</style>
