<script lang="ts">
  import { act } from '$/act/act.svelte'
  import { send } from '$/api/client'
  import EditButton from '$/form/EditButton.svelte'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Page from '$/parts/Page.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/vulnerabilities'
  import Feed from './Feed.svelte'
  import Scores from './Scores.svelte'

  let { tab = '' }: { tab?: string } = $props()

  const tabs = $derived([{ id: '', title: t.scores }, ...(refusal('read', 'vuln_config') ? [] : [{ id: 'feed', title: t.feed.title }])])
  const tasks = follow('task', 'verb=vuln_feed.update')
  let refreshes = $state(0)
  const revision = $derived(refreshes + tasks.items.filter((task) => task.verb === 'vuln_feed.update').map((task) => task.state).join())

  async function refresh(): Promise<void> {
    await send({ method: 'POST', path: '/v1/vulnerabilities/refresh' }).catch(() => {}) // the nodes also match without this request
    refreshes++
  }

  function update(): void {
    act({
      title: t.feed.update,
      about: t.feed.about,
      verb: t.feed.update,
      done: t.feed.updated,
      choices: [{ name: 'force', label: t.feed.force, value: false }],
      steps: [{ name: t.feed.title, change: ({ force }) => ({ method: 'POST', path: '/v1/vuln-feed/update', body: { force } }) }],
      command: (_, { force }) => ['vuln', 'feed', 'update', ...(force ? ['--force'] : [])],
      then: () => void refresh(),
    })
  }
</script>

<Page title={t.title} base="/vulnerabilities" {tabs} fill={tab !== 'feed'}>
  {#snippet about()}{t.coverage}{/snippet}
  {#snippet actions()}
    <Button icon="download" reason={refusal('update', 'vuln_config', '')} onclick={update}>{t.feed.update}</Button>
    <EditButton kind="vuln_config" object={{ name: 'cluster' }} label={t.settings} />
  {/snippet}
  {#if tab === 'feed'}<Feed {revision} />{:else}<Scores {revision} />{/if}
</Page>
