<script lang="ts">
  import { capital } from '$/form/schema'
  import { moment } from '$/format'
  import { polled } from '$/live/polled.svelte'
  import { follow } from '$/live/store.svelte'
  import Ref from '$/pages/Ref.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Copy from '$/parts/Copy.svelte'
  import Facts from '$/parts/Facts.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Rows from '$/parts/Rows.svelte'
  import State from '$/parts/State.svelte'
  import Warnings from '$/parts/Warnings.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/apps'
  import { rated } from '../vulnerabilities/score'
  import Source from './Source.svelte'
  import { type Status, revisionOf, stateOf, warningsOf } from './status.svelte'

  let { tenant, name, tab = '' }: { tenant: string; name: string; tab?: string } = $props()

  const apps = follow('app')
  const app = $derived(apps.get(`${tenant}/${name}`))
  const answer = polled<Status>(() => app && `/v1/apps/${name}/status?tenant=${tenant}`, revisionOf(() => (app ? [app] : [])))
  const status = $derived(answer.now)
  const vms = $derived(
    (status?.vms ?? []).map((vm) => [
      { text: vm.name, href: `/vms/${tenant}/${vm.name}` },
      { text: capital(vm.state) },
      { text: vm.addresses?.join(', ') },
      rated(vm.score.score, vm.score.unchecked),
    ]),
  )
</script>

{#snippet volumes()}
  {#each status?.volumes ?? [] as volume (volume)}<p><Ref kind="volume" key="{tenant}/{volume}" /></p>{/each}
{/snippet}

<ObjectPage kind="app" {name} {tenant} {tab} above={{ title: t.title, href: '/apps' }} object={app} list={apps} fixed>
  {#snippet state()}{#if status}<State {...stateOf(status)} />{/if}{/snippet}
  {#snippet about()}{status?.available ? t.available(status.available) : ''}{/snippet}
  {#snippet actions(app)}
    {const reason = $derived(app.upgrade ? t.upgrading : refusal('update', 'app', tenant, name))}
    <Button icon="upload" look={status?.available ? 'primary' : 'plain'} href="/apps/{tenant}/{name}/upgrade" {reason}>{t.verbs.upgrade}</Button>
    <Button icon="delete" href="/apps/{tenant}/{name}/remove" reason={refusal('delete', 'app', tenant, name)}>{t.verbs.remove}</Button>
  {/snippet}
  {#snippet children(app)}
    {#if answer.problem}<ProblemView problem={answer.problem} />{/if}
    {#if status}<Warnings warnings={warningsOf(status)} />{/if}
    <Card>
      <Facts
        facts={[
          { name: t.app, value: `${app.catalog}/${app.app}` },
          { name: t.version, value: app.version },
          { name: t.tenant, value: tenant, hidden: tenant === 'default' },
          { name: t.installedAt, value: moment(app.created_at) },
          { name: t.volumes, show: volumes, hidden: !status?.volumes?.length },
        ]}
      />
    </Card>
    {#if app.outputs?.length}
      <Card title={t.outputs}>
        {#each app.outputs as output (output.name)}
          <div>
            <p><strong>{output.name}</strong> <span class="soft">{output.description}</span></p>
            <p class="value"><code>{output.value}</code><Copy text={output.value} label={t.copy(output.name)} /></p>
          </div>
        {/each}
      </Card>
    {/if}
    {#if vms.length}<Card title={t.vms}><Rows heads={t.vmHeads} rows={vms} empty="" /></Card>{/if}
    {#if Object.keys(app.variables ?? {}).length}
      <Card title={t.variables}><Facts facts={Object.entries(app.variables ?? {}).map(([name, value]) => ({ name, value }))} /></Card>
    {/if}
    <Source title={t.source} text={app.hcl} />
  {/snippet}
</ObjectPage>

<style>
  .value {
    display: flex;
    align-items: center;
    gap: var(--space-2);
  }
  code {
    white-space: pre-wrap;
    overflow-wrap: anywhere;
  }
</style>
