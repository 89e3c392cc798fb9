<script lang="ts">
  import type { Objects } from '$/api/client'
  import { listHref } from '$/form/href'
  import { capital, pluralOf } from '$/form/schema'
  import { bytes } from '$/format'
  import { polled } from '$/live/polled.svelte'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import FormDialog from '$/parts/FormDialog.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Table from '$/parts/Table.svelte'
  import Time from '$/parts/Time.svelte'
  import { actorOf } from '$/parts/actor'
  import type { Column } from '$/parts/table'
  import { route } from '$/route.svelte'
  import { can } from '$/session/can.svelte'
  import { session } from '$/session/session.svelte'
  import { settings } from '$/settings.svelte'
  import t from '$/texts/en/secrets'
  import { createSecret, deleteSecrets, inputsOf } from './secret'

  type Secret = Objects['Secret']

  const secrets = follow('secret')
  const tenants = follow('tenant')
  const rows = $derived(settings.tenant ? secrets.items.filter((secret) => secret.tenant === settings.tenant) : secrets.items)
  const create = $derived(can('create', 'secret', session.tenant))
  const unused = polled<Secret[]>(() => `/v1/unused_secrets?tenant=${settings.tenant || '*'}`, () => secrets.items)
  const unusedIDs = $derived(new Set(unused.now?.map((secret) => secret.id)))

  const columns: Column<Secret>[] = [
    { id: 'name', title: t.name, value: (secret) => secret.name },
    { id: 'tenant', title: t.tenant, value: (secret) => secret.tenant, width: 140 },
    { id: 'usage', title: t.usage, value: (secret) => (unusedIDs.has(secret.id) ? t.unused : ''), width: 100 },
    { id: 'description', title: t.description, value: (secret) => secret.description, minor: true },
    { id: 'version', title: t.version, value: (secret) => secret.version, width: 90, end: true, minor: true },
    { id: 'size', title: t.size, value: (secret) => secret.size_bytes, cell: size, width: 90, end: true, minor: true },
    { id: 'by', title: t.by, value: (secret) => actorOf(secret.by), width: 160, minor: true },
    { id: 'changed', title: t.changed, value: (secret) => secret.modified_at, cell: changed, width: 120, minor: true },
  ]
  const related = $derived((['secret_store', 'secret_hook'] as const).filter((kind) => can('list', kind).allowed))
</script>

{#snippet size(secret: Secret)}{bytes(secret.size_bytes)}{/snippet}
{#snippet changed(secret: Secret)}<Time at={secret.modified_at} />{/snippet}

<Page title={t.title} fill>
  {#snippet actions()}
    {#each related as kind (kind)}<Button href={listHref(kind)}>{capital(pluralOf(kind))}</Button>{/each}
    <Button look="primary" icon="plus" reason={create.allowed ? undefined : create.reason} onclick={() => route.set('new', 'yes')}>{t.create}</Button>
  {/snippet}
  {#if secrets.problem}<ProblemView problem={secrets.problem} retry={() => secrets.read()} />{/if}
  <Table name="secrets" label={t.title} {rows} {columns} loaded={secrets.loaded} keyOf={(secret) => `${secret.tenant}/${secret.name}`} href={(secret) => `/secrets/${secret.tenant}/${secret.name}`}>
    {#snippet empty()}
      <p>{t.none}</p>
      <Button icon="plus" reason={create.allowed ? undefined : create.reason} onclick={() => route.set('new', 'yes')}>{t.create}</Button>
    {/snippet}
    {#snippet bulk(chosen, clear)}<Button icon="delete" onclick={() => deleteSecrets(chosen, clear)}>{t.delete}</Button>{/snippet}
  </Table>
</Page>

{#if route.query.get('new')}<FormDialog title={t.create} inputs={inputsOf(session.tenants.length ? session.tenants : tenants.items.map(({ name }) => name), session.tenant)} make={createSecret} close={() => route.set('new', '')} />{/if}
