<script lang="ts">
  import { act } from '$/act/act.svelte'
  import EditButton from '$/form/EditButton.svelte'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import { route } from '$/route.svelte'
  import { can } from '$/session/can.svelte'
  import { settings } from '$/settings.svelte'
  import t from '$/texts/en/tenants'
  import ExportButton from './ExportButton.svelte'
  import TenantResources from './TenantResources.svelte'
  import TenantUsage from './TenantUsage.svelte'
  import { deleteTenants, eraseTenant, resumeTenant, suspendTenant } from './tenant'

  let { name, tab = '' }: { name: string; tab?: string } = $props()

  const tenants = follow('tenant')
  const tenant = $derived(tenants.get(name))
  const below = $derived(tenants.items.filter((one) => one.parent === name))
  const remove = $derived(can('delete', 'tenant', '', name))
  const update = $derived(can('update', 'tenant', '', name))

  function focus(): void {
    settings.tenant = name
    route.go('/vms')
  }
</script>

<ObjectPage kind="tenant" {name} {tab} above={{ title: t.title, href: '/tenants' }} object={tenant} list={tenants}>
  {#snippet about(tenant)}{tenant.description ?? ''}{/snippet}
  {#snippet actions(tenant)}
    <Button icon="vm" onclick={focus}>{t.show}</Button>
    <EditButton kind="tenant" object={tenant} />
    <Button icon={tenant.suspension ? 'play' : 'pause'} reason={update.allowed ? undefined : update.reason} onclick={() => act(tenant.suspension ? resumeTenant(name) : suspendTenant(name))}>
      {tenant.suspension ? t.resume : t.suspend}
    </Button>
    <ExportButton tenant={name} />
    <Button icon="delete" reason={remove.allowed ? undefined : remove.reason} onclick={() => act(deleteTenants([tenant], () => route.go('/tenants')))}>{t.delete}</Button>
    <Button reason={remove.allowed ? undefined : remove.reason} onclick={() => act(eraseTenant(name, () => route.go('/tenants')))}>{t.erase}</Button>
  {/snippet}
  {#snippet children(tenant)}
    <div class="grid">
      <TenantUsage {name} below={below.length > 0} />
      <TenantResources {name} />
      <Card title={t.price}>
        {#if tenant.price}
          <Facts facts={Object.entries(t.prices).map(([field, label]) => ({ name: label, value: (tenant.price as unknown as Record<string, string>)[field], hidden: !(tenant.price as unknown as Record<string, string>)[field] }))} />
        {:else if tenant.price_book}
          <p>{t.priceBook} <a href="/cost/prices">{tenant.price_book}</a></p>
        {:else}
          <p class="soft">{t.costNone}</p>
        {/if}
      </Card>
      {#if tenant.parent || below.length}
        <Card title={t.below}>
          {#if tenant.parent}<p>{t.parent} <a href="/tenants/{tenant.parent}">{tenant.parent}</a></p>{/if}
          {#each below as one (one.name)}<p><a href="/tenants/{one.name}">{one.name}</a> <span class="soft">{one.description}</span></p>{/each}
        </Card>
      {/if}
    </div>
  {/snippet}
</ObjectPage>

<style>
  .grid {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(100%, 380px), 1fr));
    gap: var(--space-4);
  }
</style>
