<script lang="ts">
  import { ago } from '$/format'
  import { follow } from '$/live/store.svelte'
  import Card from '$/parts/Card.svelte'
  import Meter from '$/parts/Meter.svelte'
  import Missing from '$/parts/Missing.svelte'
  import Page from '$/parts/Page.svelte'
  import Rows from '$/parts/Rows.svelte'
  import Warnings from '$/parts/Warnings.svelte'
  import areas from '$/texts/en/areas'
  import ha from '$/texts/en/setupha'
  import t from '$/texts/en/updates'
  import upgrade from '$/texts/en/upgrade'
  import { setsUpHA } from '../tasks/title'
  import SetUpHA from './SetUpHA.svelte'
  import UpdatePlan from './UpdatePlan.svelte'
  import { pendingOf, progressOf, readUpdates, rebootOf, warningsOf } from './updates'

  const tasks = follow('task', 'verb=node.update')
  const revision = $derived(Math.max(0, ...tasks.items.filter((task) => task.verb === 'node.update').map((task) => task.modified ?? 0)))
  const status = readUpdates(() => revision)
  const hosts = $derived(status.now?.hosts ?? [])
  const last = $derived(status.now?.update)
  const ofHA = $derived(setsUpHA(last?.args))
  const unfinished = $derived(last?.state === 'done' ? undefined : last?.args)
  const rows = $derived(
    hosts.map((host) => [
      { text: host.node, href: `/nodes/${host.node}/updates` },
      pendingOf(host),
      rebootOf(host),
      { text: ago(host.status?.lists_at) },
      { text: ago(host.reported_at) },
      progressOf(host, last, tasks.items),
    ]),
  )
</script>

<Page title={areas.nodes.updates} above={{ title: areas.nodes.title, href: '/nodes' }}>
  {#snippet about()}{ofHA && last?.state === 'running' ? ha.about : t.about}{/snippet}
  {#if status.now}
    <Warnings warnings={hosts.flatMap(warningsOf)} />
    <Card title={t.hosts}>
      {#snippet more()}<a href="/upgrade">{areas.nodes.upgrade}</a>{/snippet}
      <Rows heads={t.heads} {rows} empty={t.none} />
    </Card>
    {#if last?.state === 'running'}
      {const percent = $derived(tasks.get(last.task)?.percent ?? 0)}
      <Card title={ofHA ? ha.running : (upgrade.scopes[last.args.scope ?? '']?.running ?? t.running)}>
        {#snippet more()}<a href="/tasks/{last.task}">{t.task}</a>{/snippet}
        <Meter calm label={status.now.step ?? t.progress} used={percent} whole={100} text="{percent} %" />
      </Card>
    {:else}
      {#if ofHA && unfinished}
        <Card title={ha.stopped}>
          {#snippet more()}<SetUpHA label={ha.resume} unmovable={unfinished.unmovable} />{/snippet}
          <p class="soft">{ha.stoppedAbout}</p>
        </Card>
      {/if}
      <UpdatePlan nodes={hosts.map((host) => host.node)} unfinished={unfinished?.scope ? undefined : unfinished} />
    {/if}
  {:else}
    <Missing loaded={false} problem={status.problem} />
  {/if}
</Page>
