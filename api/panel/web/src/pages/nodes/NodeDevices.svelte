<script lang="ts">
  import type { Objects } from '$/api/client'
  import { bytes } from '$/format'
  import { polled } from '$/live/polled.svelte'
  import Card from '$/parts/Card.svelte'
  import Icon from '$/parts/Icon.svelte'
  import State from '$/parts/State.svelte'
  import type { IconName } from '$/parts/icons'
  import type { Tone } from '$/parts/tone'
  import texts from '$/texts/en/nodes'

  interface Device {
    name: string
    about: string
    state?: { tone: Tone; text: string; title?: string }
  }

  // The disks and links of a node in short, each with its health.
  let { name }: { name: string } = $props()

  const t = texts.host
  const shownMax = 8
  const tones: Record<string, Tone> = { ok: 'good', failing: 'bad' }
  const system = polled<Objects['NodeSystem']>(() => `/v1/nodes/${name}/system`)
  const health = polled<Objects['HardwareHealth']>(() => `/v1/nodes/${name}/hardware`)
  const components = $derived(health.now?.components ?? [])
  const list = (...words: unknown[]): string => words.filter(Boolean).join(', ')

  function diskOf(disk: Objects['SystemDisk']): Device {
    return { name: disk.name, about: list(bytes(disk.size_bytes), disk.rotational ? t.hdd : t.ssd, disk.model) }
  }

  function linkOf(nic: Objects['SystemNIC']): Device {
    const about = list(nic.speed_mbps && t.speed(nic.speed_mbps), nic.master && t.partOf(nic.master), nic.addresses?.[0])
    return { name: nic.name, about, state: nic.up ? { tone: 'good', text: t.up } : { tone: 'idle', text: t.down } }
  }

  /** withHealth adds the verdicts, and the arrays. Failing devices come first. */
  function withHealth(devices: Device[], judged: Objects['HardwareComponent'][]): Device[] {
    const byName = new Map(devices.map((device) => [device.name, device]))
    for (const { name, type, state, detail } of judged) {
      const about = list(byName.get(name)?.about || texts.components.types[type], state === 'failing' && detail)
      byName.set(name, { name, about, state: { tone: tones[state] ?? 'idle', text: texts.components.states[state] ?? state, title: detail } })
    }
    return [...byName.values()].sort((a, b) => Number(b.state?.tone === 'bad') - Number(a.state?.tone === 'bad'))
  }

  const disks = $derived(withHealth((system.now?.disks ?? []).map(diskOf), components.filter(({ type }) => type !== 'bond')))
  const links = $derived(withHealth((system.now?.nics ?? []).map(linkOf), components.filter(({ type }) => type === 'bond')))
</script>

{#snippet card(title: string, icon: IconName, devices: Device[])}
  <Card {title}>
    {#snippet more()}{#if devices.length > shownMax}<a href="/nodes/{name}/devices">{t.all(devices.length)}</a>{/if}{/snippet}
    <ul>
      {#each devices.slice(0, shownMax) as device (device.name)}
        <li><Icon name={icon} />{device.name}<span class="soft">{device.about}</span>{#if device.state}<State {...device.state} />{/if}</li>
      {:else}
        <li class="soft">{system.problem?.message ?? (system.now ? t.none : t.loading)}</li>
      {/each}
    </ul>
  </Card>
{/snippet}

{@render card(t.disks, 'storage', disks)}
{@render card(t.links, 'network', links)}

<style>
  li {
    display: flex;
    align-items: center;
    gap: var(--space-2);
    padding: var(--space-1) 0;
  }
  span {
    flex: 1;
    font-size: var(--type-small);
    overflow-wrap: anywhere;
  }
</style>
