<script lang="ts">
  import Button from '$/parts/Button.svelte'
  import { route } from '$/route.svelte'
  import { consoles as t } from '$/texts/en/vms'
  import type { Guest } from './guest'
  import { hasDisplay } from './hypervisor'

  let { guest }: { guest: Guest } = $props()

  const screen = $derived(hasDisplay(guest.vm))
  const kind = $derived(route.query.get('kind') ?? (screen && !guest.instance?.simulated ? 'vnc' : 'serial'))
  const runs = $derived(['running', 'paused'].includes(guest.instance?.state ?? ''))
</script>

<div class="console">
  <div class="bar" role="group">
    <Button look={kind === 'vnc' ? 'plain' : 'quiet'} icon="screen" aria-pressed={kind === 'vnc'} reason={screen ? undefined : t.noScreen} onclick={() => route.set('kind', 'vnc')}>{t.screen}</Button>
    <Button look={kind === 'serial' ? 'plain' : 'quiet'} icon="console" aria-pressed={kind === 'serial'} onclick={() => route.set('kind', 'serial')}>{t.serial}</Button>
  </div>
  {#if !runs}
    <p class="soft">{t.off}</p>
  {:else if kind === 'vnc'}
    {#await import('./VMScreen.svelte') then { default: VMScreen }}<VMScreen vm={guest.vm} />{/await}
  {:else}
    {#await import('./VMSerial.svelte') then { default: VMSerial }}<VMSerial vm={guest.vm} />{/await}
  {/if}
</div>

<style>
  .console {
    display: flex;
    flex: 1;
    flex-direction: column;
    gap: var(--space-3);
    min-height: 0;
  }
  .bar {
    display: flex;
    gap: var(--space-1);
  }
</style>
