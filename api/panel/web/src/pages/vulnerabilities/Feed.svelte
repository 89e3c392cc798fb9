<script lang="ts">
  import type { Objects } from '$/api/client'
  import { ago, moment, number } from '$/format'
  import { polled } from '$/live/polled.svelte'
  import { follow } from '$/live/store.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import Missing from '$/parts/Missing.svelte'
  import Rows from '$/parts/Rows.svelte'
  import Warnings from '$/parts/Warnings.svelte'
  import texts from '$/texts/en/vulnerabilities'
  import Exceptions from './Exceptions.svelte'

  let { revision }: { revision: string } = $props()

  const t = texts.feed
  const configs = follow('vuln_config')
  const status = polled<Objects['VulnFeedStatus']>(() => '/v1/vuln-feed', () => [revision, configs.items])
  const rows = $derived(
    (status.now?.feed.sources ?? []).map((source) => [
      { text: source.name === 'kev' ? t.kev : source.name },
      { text: number(source.advisories) },
      { text: source.releases?.join(', ') },
      { text: ago(source.fetched_at) },
      { text: ago(source.newest_at) },
    ]),
  )
</script>

{#if status.now}
  {const { feed, auto_update, next_update, task, warnings } = $derived(status.now)}
  <Warnings warnings={warnings ?? []} />
  <Card>
    <Facts
      facts={[
        { name: t.automatic, value: auto_update ? t.on : t.off },
        { name: t.last, value: moment(feed.updated_at) },
        { name: t.next, value: moment(next_update), hidden: !next_update },
        { name: t.error, value: feed.error, hidden: !feed.error },
      ]}
    />
    {#if task}<a href="/tasks/{task}">{t.running}</a>{/if}
  </Card>
  <Card title={t.sources}>
    <Rows heads={t.heads} {rows} empty={t.none} />
    <p class="soft">{t.offline} <code>{t.command}</code></p>
  </Card>
  <Exceptions exceptions={configs.items[0]?.accept} />
{:else}
  <Missing loaded={false} problem={status.problem} />
{/if}
