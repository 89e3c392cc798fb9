<script lang="ts">
  import CreateButton from '$/form/CreateButton.svelte'
  import EditButton from '$/form/EditButton.svelte'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import History from '$/parts/History.svelte'
  import Missing from '$/parts/Missing.svelte'
  import Page from '$/parts/Page.svelte'
  import State from '$/parts/State.svelte'
  import { bodyOf } from '$/parts/form'
  import { route } from '$/route.svelte'
  import { can } from '$/session/can.svelte'
  import parts from '$/texts/en/parts'
  import t from '$/texts/en/roles'
  import { deleteRoles } from './role'
  import { sentence } from './rule'

  let { name, tab = '' }: { name: string; tab?: string } = $props()

  const roles = follow('role')
  const users = follow('user')
  const keys = follow('api_key')
  const role = $derived(roles.get(name))
  const fixed = $derived(t.abouts[name])
  const holders = $derived(users.items.filter((user) => user.roles?.includes(name)))
  const held = $derived(keys.items.filter((key) => key.role === name))
  const update = $derived(can('update', 'role', '', name))
  const reason = $derived(update.allowed ? undefined : update.reason)
</script>

{#snippet inherits()}{#each role?.inherits ?? [] as one, i (one)}{i ? ', ' : ''}<a href="/roles/{one}">{one}</a>{:else}–{/each}{/snippet}
{#snippet whose()}{#each holders as user, i (user.name)}{i ? ', ' : ''}<a href="/users/{user.name}">{user.name}</a>{:else}–{/each}{/snippet}
{#snippet which()}{#each held as key, i (key.name)}{i ? ', ' : ''}<a href="/keys/{key.name}">{key.name}</a>{:else}–{/each}{/snippet}

<Page title={name} above={{ title: t.title, href: '/roles' }} base="/roles/{name}" tabs={fixed ? undefined : [{ id: '', title: t.details }, { id: 'history', title: parts.history.title }]}>
  {#snippet about()}{fixed ?? role?.description ?? ''}{/snippet}
  {#snippet actions()}
    {#if role}
      <EditButton kind="role" object={role} />
      <CreateButton kind="role" look="plain" label={t.copy} preset={{ ...bodyOf([], {}, role).body, name: undefined }} />
      <Button icon="delete" {reason} onclick={() => deleteRoles([role], () => route.go('/roles'))}>{t.delete}</Button>
    {/if}
  {/snippet}
  {#if tab === 'history'}
    <History kind="role" {name} />
  {:else if !role && !fixed}
    <Missing loaded={roles.loaded} problem={roles.problem} />
  {:else}
    <Card>
      <Facts
        facts={[
          { name: t.kind, value: fixed ? t.builtIn : t.own },
          { name: t.tenants, value: role?.tenants?.join(', '), hidden: !role?.tenants?.length },
          { name: t.inherits, show: inherits, hidden: !!fixed },
          { name: t.factor, value: t.yes, hidden: !role?.factor_required },
          { name: t.holders, show: whose },
          { name: t.keys, show: which },
        ]}
      />
    </Card>
    {#if role}
      <Card title={t.rules}>
        {#each role.rules ?? [] as rule, i (i)}
          <p><State tone={rule.effect === 'deny' ? 'bad' : 'good'} text={sentence(rule)} /></p>
        {:else}
          <p class="soft">{t.rulesNone}</p>
        {/each}
      </Card>
    {/if}
  {/if}
</Page>

<style>
  p {
    padding: 4px 0;
  }
</style>
