<script lang="ts">
  import { act } from '$/act/act.svelte'
  import EditButton from '$/form/EditButton.svelte'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import FormDialog from '$/parts/FormDialog.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import State from '$/parts/State.svelte'
  import Time from '$/parts/Time.svelte'
  import { route } from '$/route.svelte'
  import { can } from '$/session/can.svelte'
  import parts from '$/texts/en/parts'
  import t from '$/texts/en/users'
  import { where } from '../access'
  import KeyLines from '../keys/KeyLines.svelte'
  import SessionLines from '../sessions/SessionLines.svelte'
  import { deleteUsers, factorOf, resetFactor, setPassword, signOut, stateOf, toggleUser } from './user'

  let { name, tab = '' }: { name: string; tab?: string } = $props()

  const users = follow('user')
  const factors = follow('factor')
  const sessions = follow('session')
  const keys = follow('api_key')
  const user = $derived(users.get(name))
  const factor = $derived(factors.get(name))
  const own = $derived(sessions.items.filter((session) => session.user === name))
  const theirs = $derived(keys.items.filter((key) => key.owner === name))
  const update = $derived(can('update', 'user', '', name))
  const reason = $derived(update.allowed ? undefined : update.reason)

  let open = $state<'' | 'password'>('')
  const close = (): void => void (open = '')
</script>

{#snippet factorState()}
  {#if user}
    <State {...factorOf(user, factor)} />{#if factor?.confirmed}<span class="soft">, {t.factorCodes(factor.codes_left)}{#if factor.used_at}, {t.factorUsed} <Time at={factor.used_at} />{/if}</span>{/if}
  {/if}
{/snippet}

<ObjectPage kind="user" {name} {tab} above={{ title: t.title, href: '/users' }} object={user} list={users}>
  {#snippet state(user)}<State {...stateOf(user)} />{/snippet}
  {#snippet about(user)}{user.full_name ?? ''}{/snippet}
  {#snippet actions(user)}
    {#if !user.service && !user.provider}<Button icon="key" {reason} onclick={() => (open = 'password')}>{t.password}</Button>{/if}
    {#if own.length}<Button icon="out" onclick={() => signOut([user])}>{t.signOut}</Button>{/if}
    <Button icon={user.disabled ? 'play' : 'stop'} {reason} onclick={() => act(toggleUser(user))}>{user.disabled ? t.enable : t.disable}</Button>
    <EditButton kind="user" object={user} />
    <Button icon="delete" {reason} onclick={() => deleteUsers([user], () => route.go('/users'))}>{t.delete}</Button>
  {/snippet}

  {#snippet children(user)}
    <div class="grid">
      <Card title={t.details}>
        <Facts
          facts={[
            { name: t.roles, value: user.roles?.join(', ') || parts.none },
            { name: t.where, value: where(user.tenants, user.addresses) },
            { name: t.kind, value: user.service ? t.service : user.provider ? t.external(user.provider) : t.person },
            { name: t.provider, value: user.provider || t.ownPassword, hidden: user.service },
            { name: t.factor, show: factorState, hidden: user.service },
          ]}
        />
        {#if factor}<p class="reset"><Button icon="delete" {reason} onclick={() => resetFactor(user)}>{t.factorReset}</Button></p>{/if}
      </Card>
      {#if !user.service}
        <Card title={t.sessions}>
          {#if own.length}<SessionLines sessions={own} />{:else}<p class="soft">{t.sessionsNone}</p>{/if}
        </Card>
      {/if}
      <Card title={t.keys}>
        {#snippet more()}<Button look="quiet" icon="plus" href="/keys?new=yes&owner={name}">{t.newKey}</Button>{/snippet}
        {#if theirs.length}<KeyLines keys={theirs} />{:else}<p class="soft">{t.keysNone}</p>{/if}
      </Card>
    </div>
  {/snippet}
</ObjectPage>

{#if open === 'password' && user}
  <FormDialog
    title={t.passwordTitle(name)}
    about={t.passwordAbout}
    inputs={[{ field: 'password', label: t.passwordField, hint: t.passwordHint, type: 'password', required: true }]}
    make={(body) => setPassword(user, body)}
    {close}
  />
{/if}

<style>
  .grid {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(100%, 380px), 1fr));
    gap: var(--space-4);
  }
  .reset {
    margin-top: var(--space-4);
  }
</style>
