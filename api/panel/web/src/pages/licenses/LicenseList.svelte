<script lang="ts">
  import type { Act } from '$/act/act.svelte'
  import type { Objects } from '$/api/client'
  import CreateButton from '$/form/CreateButton.svelte'
  import KindTable from '$/form/KindTable.svelte'
  import { rowActions } from '$/form/actions'
  import { bytes, moment } from '$/format'
  import type { Kind } from '$/form/href'
  import type { Stored } from '$/form/schema'
  import { polled } from '$/live/polled.svelte'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import FormDialog from '$/parts/FormDialog.svelte'
  import Meter from '$/parts/Meter.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Rows from '$/parts/Rows.svelte'
  import type { Body, Input } from '$/parts/form'
  import { can, refusal } from '$/session/can.svelte'
  import { session } from '$/session/session.svelte'
  import { settings } from '$/settings.svelte'
  import t from '$/texts/en/licenses'

  const licenses = follow('license')
  const status = polled<Objects['Licensing']>(
    () => `/v1/licensing?tenant=${encodeURIComponent(settings.tenant || '*')}`,
    () => licenses.items,
  )
  const declared = follow('software_license')
  const report = polled<Objects['SoftwareReport']>(
    () => (can('list', 'software_license').allowed ? '/v1/licensing/software' : undefined),
    () => declared.items,
  )
  const software = $derived(report.now?.licenses ?? [])
  const inputs: Input[] = [{ field: 'token', label: t.token, hint: t.tokenHint, type: 'long', required: true }]
  let installing = $state(false)

  const cells = (...texts: (string | number | undefined)[]) => texts.map((text) => ({ text }))

  const actsOf = (kind: Kind, object: Stored | undefined) => ({ acts: object ? rowActions(kind, object) : [] })

  function limitText({ name, used, limit }: Objects['LicenseLimit']): string {
    return name.endsWith('_bytes') ? `${name.replace('_bytes', '')}: ${t.of(bytes(used), bytes(limit))}` : `${name}: ${t.of(used, limit)}`
  }

  /** claimsOf does not verify the token. The API does, and says what is wrong with one that cannot be read. */
  function claimsOf(token: string): { sub?: string; jti?: string } {
    try {
      return JSON.parse(atob(token.split('.')[1]!.replaceAll('-', '+').replaceAll('_', '/'))) ?? {}
    } catch {
      return {}
    }
  }

  function install(body: Body): Act {
    const token = String(body.token).replace(/\s/g, '')
    const { sub: tenant = session.tenant, jti: name = 'license' } = claimsOf(token)
    return {
      title: t.install,
      verb: t.verb,
      done: t.installed(name),
      steps: [{ name, change: { method: 'POST', path: '/v1/licenses', query: { tenant }, body: { name, token } } }],
      command: () => ['license', 'install', 'FILE'],
    }
  }
</script>

<Page title={t.title}>
  {#snippet about()}{t.about}{/snippet}
  {#snippet actions()}
    <Button look="primary" icon="plus" reason={refusal('create', 'license', session.tenant)} onclick={() => (installing = true)}>{t.install}</Button>
  {/snippet}
  {#if status.problem}<ProblemView problem={status.problem} />{/if}
  {#if report.problem}<ProblemView problem={report.problem} />{/if}
  <Card title={t.granted}>
    <Rows
      heads={[...t.heads, '']}
      rows={(status.now?.licenses ?? []).map((one) => [
        ...cells(one.name, one.tenant, one.mismatch ? `${one.state}: ${t.mismatch}` : one.state, moment(one.expires), moment(one.grace_end)),
        ...cells(one.features?.join(', '), one.limits?.map(limitText).join(', ')),
        actsOf('license', licenses.get(`${one.tenant}/${one.name}`)),
      ])}
      empty={status.now ? t.none : ''}
    />
  </Card>
  {#if report.now}
    <Card title={t.software}>
      {#snippet more()}<CreateButton kind="software_license" look="plain" />{/snippet}
      {#each software as { name, now, owned } (name)}
        <div class="use"><Meter label={name} used={now} whole={owned || now} text={t.of(now, owned)} calm={now <= owned} /></div>
      {/each}
      <Rows
        heads={[...t.softwareHeads, '']}
        rows={software.map((one) => [
          ...cells(one.name, one.metric, one.owned, one.now, one.peak, one.reachable, one.expires),
          actsOf('software_license', declared.get(one.name)),
        ])}
        empty={t.noSoftware}
      />
    </Card>
  {/if}
  {#if can('list', 'license_issuer').allowed}<KindTable kind="license_issuer" />{/if}
</Page>

{#if installing}<FormDialog title={t.install} {inputs} make={install} close={() => (installing = false)} />{/if}

<style>
  .use {
    margin-bottom: var(--space-4);
  }
</style>
