<script lang="ts">
  import { inRegion } from '$/api/region'
  import { timeOfDay } from '$/format'
  import Icon from '$/parts/Icon.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/summary'
  import { type Guest, hrefOf, stateOf, stateText } from './guest'
  import { hasDisplay } from './hypervisor'

  let { guest }: { guest: Guest } = $props()

  // The audit log records every screenshot, so a page that nobody uses takes no more of them.
  const ageMin = 15_000 // ms, after which pointing at the picture renews it
  const settle = 300 // ms, so that passing through VMs takes no screenshots

  const vm = $derived(guest.vm)
  const runs = $derived(['running', 'paused'].includes(stateOf(guest)))
  const available = $derived(runs && vm.power !== 'off' && hasDisplay(vm) && !refusal('console', 'vm', vm.tenant, vm.name))
  const path = $derived(available ? `/v1/vms/${vm.name}/screenshot?tenant=${vm.tenant}` : undefined)
  let picture = $state<string>()
  let takenAt = $state(0)
  let failed = $state(false)
  let askedAt = $state(Date.now())

  function renew(): void {
    if (Date.now() - askedAt > ageMin) askedAt = Date.now()
  }

  function show(blob?: Blob): void {
    if (picture) URL.revokeObjectURL(picture)
    picture = blob && URL.createObjectURL(blob)
  }

  async function take(from: string, signal: AbortSignal): Promise<Blob | undefined> {
    const response = await fetch(inRegion(from), { signal })
    return response.ok ? response.blob() : undefined
  }

  $effect(() => {
    const from = path
    void askedAt
    if (!from) return
    const over = new AbortController()
    const timer = setTimeout(async () => {
      const blob = await take(from, over.signal).catch(() => undefined)
      if (over.signal.aborted) return
      failed = !blob
      takenAt = Date.now()
      show(blob)
    }, settle)
    return () => {
      over.abort()
      clearTimeout(timer)
    }
  })
  $effect(() => (path ? () => show() : undefined))
</script>

<svelte:window onfocus={renew} />

<a href="{hrefOf(vm)}/console" onpointerenter={renew} onfocus={renew}>
  <div>
    {#if picture}
      <img src={picture} alt={t.preview(vm.name)} />
    {:else}
      <Icon name={runs ? 'screen' : 'power'} size={32} />
      {#if !runs}{stateText(guest)}{:else if failed || !available}{t.noPreview}{/if}
    {/if}
  </div>
  <span><Icon name="console" />{t.openConsole}{#if picture}<small class="soft">{timeOfDay(takenAt)}</small>{/if}</span>
</a>

<style>
  a {
    display: grid;
    grid-template-rows: minmax(170px, 1fr) auto;
    border: 1px solid var(--line);
    border-radius: var(--radius-large);
    background: var(--surface);
    overflow: hidden;
  }
  a:hover {
    border-color: var(--accent);
  }
  div {
    position: relative;
    display: grid;
    place-content: center;
    justify-items: center;
    background: var(--sunk);
    color: var(--text-soft);
  }
  img {
    position: absolute;
    width: 100%;
    height: 100%;
    background: var(--code-ink);
    object-fit: contain;
  }
  span {
    display: flex;
    align-items: center;
    justify-content: center;
    gap: 6px;
    height: var(--control);
  }
</style>
