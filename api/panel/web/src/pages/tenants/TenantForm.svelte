<script lang="ts">
  import type { Objects } from '$/api/client'
  import { follow } from '$/live/store.svelte'
  import FormDialog from '$/parts/FormDialog.svelte'
  import t from '$/texts/en/tenants'
  import { changeTenant, createTenant, inputsOf, priceInputs, quotaInputs } from './tenant'

  let { tenant, close }: { tenant?: Objects['Tenant']; close: () => void } = $props()

  const tenants = follow('tenant')
  const inputs = $derived([...inputsOf(tenants.items, tenant?.name), ...quotaInputs, ...priceInputs])
</script>

<FormDialog
  title={tenant ? t.editTitle(tenant.name) : t.create}
  about={t.quotaHint}
  {inputs}
  groups={{ 'quota.vms': t.quota, price_book: t.price }}
  from={tenant}
  make={(body, was) => (was ? changeTenant(was, body) : createTenant(body))}
  {close}
  wide
/>
