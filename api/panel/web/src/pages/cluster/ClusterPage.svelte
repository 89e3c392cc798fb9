<script lang="ts">
  import { commandOf } from '$/act/call'
  import { health } from '$/frame/health.svelte'
  import ObjectFindings from '$/health/ObjectFindings.svelte'
  import Card from '$/parts/Card.svelte'
  import Copy from '$/parts/Copy.svelte'
  import History from '$/parts/History.svelte'
  import Page from '$/parts/Page.svelte'
  import parts from '$/texts/en/parts'
  import t from '$/texts/en/cluster'
  import Backup from './Backup.svelte'
  import Certificates from './Certificates.svelte'
  import Join from './Join.svelte'
  import Members from './Members.svelte'
  import Power from './Power.svelte'
  import Settings from './Settings.svelte'

  let { tab = '' }: { tab?: string } = $props()

  const selftest = commandOf(['selftest'])
  const tabs = [
    { id: '', title: t.members },
    { id: 'join', title: t.join },
    { id: 'certificates', title: t.certificates },
    { id: 'settings', title: t.settings },
    { id: 'backup', title: t.backup.tab },
    { id: 'power', title: t.power.tab },
    { id: 'history', title: parts.history.title },
  ]
</script>

<Page title={t.title} base="/cluster" {tabs} fill={tab === 'certificates'}>
  {#snippet about()}{health.status?.summary ?? ''}{/snippet}
  {#if tab === 'join'}
    <Join />
  {:else if tab === 'certificates'}
    <Certificates />
  {:else if tab === 'settings'}
    <Settings />
  {:else if tab === 'backup'}
    <Backup />
  {:else if tab === 'power'}
    <Power />
  {:else if tab === 'history'}
    <Card><History kind="config" name="cluster" /></Card>
  {:else}
    <ObjectFindings subjects={[{ kind: 'cluster', name: health.status?.region ?? '' }]} />
    <Members />
    <Card title={t.selftest}>
      <p class="soft">{t.selftestAbout}</p>
      <code>{selftest}</code><Copy text={selftest} />
    </Card>
  {/if}
</Page>
