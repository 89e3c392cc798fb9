<script lang="ts">
  import type { Objects } from '$/api/client'
  import { moment, span } from '$/format'
  import { polled } from '$/live/polled.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Rows from '$/parts/Rows.svelte'
  import nodes from '$/texts/en/nodes'

  // The node's operating system or, with devices, its network interfaces.
  let { name, devices = false }: { name: string; devices?: boolean } = $props()

  const t = nodes.host
  const system = polled<Objects['NodeSystem']>(() => `/v1/nodes/${name}/system`)
  const cells = (...texts: (string | number | undefined)[]): { text?: string | number }[] => texts.map((text) => ({ text }))
  const nic = (n: Objects['SystemNIC']) =>
    cells(n.name, n.up ? t.up : t.down, n.speed_mbps && t.speed(n.speed_mbps), n.mtu, n.master, n.mac, n.addresses?.join(', '))
</script>

{#if system.problem}
  <ProblemView problem={system.problem} />
{:else if system.now && devices}
  <Card title={t.nics}><Rows heads={t.nicHeads} rows={(system.now.nics ?? []).map(nic)} empty={t.none} /></Card>
{:else if system.now}
  {const { os, kernel, cpu_model, booted_at, load } = $derived(system.now)}
  <Card title={t.title}>
    <Facts
      facts={[
        { name: t.uptime, value: booted_at && t.since(span((Date.now() - Date.parse(booted_at)) / 1000), moment(booted_at)) },
        { name: t.load, value: load?.map((one) => one.toFixed(2)).join(', ') },
        { name: t.cpu, value: cpu_model },
        { name: t.os, value: os },
        { name: t.kernel, value: kernel },
      ]}
    />
  </Card>
{/if}
