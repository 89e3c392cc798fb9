<script lang="ts">
  import Select from '$/flow/Select.svelte'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Dialog from '$/parts/Dialog.svelte'
  import { route } from '$/route.svelte'
  import parts from '$/texts/en/parts'
  import { form as t } from '$/texts/en/vms'
  import { cloneVM } from './clone.svelte'

  // The way from New VM to a clone. name is what the user has typed for the new VM.
  let { tenant, name }: { tenant: string; name: string } = $props()

  const vms = follow('vm')
  const names = $derived(vms.items.filter((vm) => vm.tenant === tenant).map((vm) => vm.name).sort())
  let open = $state(false)
  let source = $state('')

  function next(): void {
    const vm = vms.get(`${tenant}/${source}`)
    open = false
    if (vm) void cloneVM(vm, name, () => route.go('/vms'))
  }

  function show(): void {
    source = names[0] ?? ''
    open = true
  }
</script>

{#if names.length}<Button icon="copy" onclick={show}>{t.clone}</Button>{/if}
{#if open}
  <Dialog title={t.clone} close={() => (open = false)}>
    <p class="soft">{t.cloneAbout}</p>
    <Select label={t.cloneSource} options={names} bind:value={source} />
    {#snippet footer()}
      <Button onclick={() => (open = false)}>{parts.cancel}</Button>
      <Button look="primary" onclick={next}>{t.cloneNext}</Button>
    {/snippet}
  </Dialog>
{/if}
