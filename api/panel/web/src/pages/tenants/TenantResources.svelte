<script lang="ts">
  import { follow } from '$/live/store.svelte'
  import Ref from '$/pages/Ref.svelte'
  import { usableStorage } from '$/pages/storage/usable.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import t from '$/texts/en/tenants'

  let { name }: { name: string } = $props()

  const networks = follow('network')
  const policies = follow('backup_policy')
  const users = follow('user')
  const usable = usableStorage(() => name)
  const keysOf = (objects: { tenant?: string; name: string }[]) => objects.filter(({ tenant }) => tenant === name).map((one) => `${name}/${one.name}`)
</script>

{#snippet links(kind: string, keys: string[])}
  {#each keys as key, i (key)}{i ? ', ' : ''}<Ref {kind} {key} />{:else}{t.setup.none}{/each}
{/snippet}
{#snippet pool()}{@render links('pool', usable.pools.filter((one) => one.default).map((one) => one.name))}{/snippet}
{#snippet ownNetworks()}{@render links('network', keysOf(networks.items))}{/snippet}
{#snippet ownPolicies()}{@render links('backup_policy', keysOf(policies.items))}{/snippet}
{#snippet ownUsers()}{@render links('user', users.items.filter((one) => one.tenants?.includes(name)).map((one) => one.name))}{/snippet}

<Card title={t.equipment.title}>
  <Facts
    facts={[
      { name: t.setup.pool, show: pool, hidden: !usable.pools.length },
      { name: t.equipment.networks, show: ownNetworks, hidden: !!networks.problem },
      { name: t.equipment.policies, show: ownPolicies, hidden: !!policies.problem },
      { name: t.equipment.users, show: ownUsers, hidden: !!users.problem },
    ]}
  />
</Card>
