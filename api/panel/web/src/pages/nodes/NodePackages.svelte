<script lang="ts">
  import { ago } from '$/format'
  import { follow } from '$/live/store.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import Missing from '$/parts/Missing.svelte'
  import Rows from '$/parts/Rows.svelte'
  import Warnings from '$/parts/Warnings.svelte'
  import t from '$/texts/en/updates'
  import { pendingOf, progressOf, readUpdates, rebootOf, warningsOf } from './updates'

  let { name }: { name: string } = $props()

  const all = readUpdates()
  const tasks = follow('task', 'verb=node.update')
  const host = $derived(all.now?.hosts?.find((one) => one.node === name))
  const packages = $derived(host?.status?.packages ?? [])
  const omitted = $derived((host?.status?.pending ?? 0) - packages.length)
  const rows = $derived(packages.map((p) => [p.name, p.installed, p.available, p.security ? t.yes : t.no].map((text) => ({ text }))))
</script>

{#if host}
  <Warnings warnings={warningsOf(host)} />
  <Card>
    <Facts
      facts={[
        { name: t.packages, value: pendingOf(host).text },
        { name: t.rebootNeeded, value: host.status?.reboot_reason ?? rebootOf(host).text },
        { name: t.lists, value: ago(host.status?.lists_at) },
        { name: t.last, value: progressOf(host, all.now?.update, tasks.items).text },
      ]}
    />
  </Card>
  <Card title={t.packages}>
    {#snippet more()}<a href="/updates?node={name}">{t.updateHost}</a>{/snippet}
    <Rows heads={t.packageHeads} {rows} empty={t.noPackages} />
    {#if omitted > 0}<p class="soft">{t.more(omitted)}</p>{/if}
  </Card>
{:else}
  <Missing loaded={!!all.now} problem={all.problem} />
{/if}
