<script lang="ts">
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import FormDialog from '$/parts/FormDialog.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import ShownOnce from '$/parts/ShownOnce.svelte'
  import State from '$/parts/State.svelte'
  import Time from '$/parts/Time.svelte'
  import { actorOf } from '$/parts/actor'
  import { route } from '$/route.svelte'
  import { can } from '$/session/can.svelte'
  import { session } from '$/session/session.svelte'
  import access from '$/texts/en/access'
  import t from '$/texts/en/keys'
  import { where } from '../access'
  import { changeKey, deleteKeys, reachInputs, rotateKey, rotation, stateOf } from './key'

  let { name, tab = '' }: { name: string; tab?: string } = $props()

  const keys = follow('api_key')
  const roles = follow('role')
  const tenants = follow('tenant')
  const key = $derived(keys.get(name))
  const update = $derived(can('update', 'api_key', '', name))
  const remove = $derived(can('delete', 'api_key', '', name))

  let open = $state<'' | 'edit' | 'rotate'>('')
  const close = (): void => void (open = '')
  let shown = $state.raw<{ name: string; key: string } | undefined>()
</script>

{#snippet owner()}{#if key?.owner}<a href="/users/{key.owner}">{key.owner}</a>{:else}{t.ownerCluster}{/if}{/snippet}
{#snippet expires()}{#if key?.expires}<Time at={key.expires} />{:else}{access.never}{/if}{/snippet}
{#snippet used()}{#if key?.last_used}<Time at={key.last_used} />, {key.last_from}{:else}{t.usedNever}{/if}{/snippet}
{#snippet signIn()}<Time at={key?.sign_in_due} />. {t.signInHint}{/snippet}
{#snippet previous()}<Time at={key?.previous_expires} />{/snippet}
{#snippet made()}<Time at={key?.created_at} />{/snippet}

<ObjectPage kind="api_key" {name} {tab} above={{ title: t.title, href: '/keys' }} object={key} list={keys} fixed>
  {#snippet state(key)}<State {...stateOf(key)} />{/snippet}
  {#snippet actions(key)}
    <Button icon="edit" reason={session.who?.key === name ? t.editOwn : update.allowed ? undefined : update.reason} onclick={() => (open = 'edit')}>{t.edit}</Button>
    <Button icon="restart" reason={update.allowed ? undefined : update.reason} onclick={() => (open = 'rotate')}>{t.rotate}</Button>
    <Button icon="delete" reason={remove.allowed ? undefined : remove.reason} onclick={() => deleteKeys([key], () => route.go('/keys'))}>{t.delete}</Button>
  {/snippet}

  {#snippet children(key)}
    <Card>
      <Facts
        facts={[
          { name: t.role, value: key.role },
          { name: t.where, value: where(key.tenants, key.addresses) },
          { name: t.owner, show: owner },
          { name: t.expires, show: expires },
          { name: t.signInDue, show: signIn, hidden: !key.sign_in_due },
          { name: t.used, show: used },
          { name: t.previous, show: previous, hidden: !key.previous_expires || new Date(key.previous_expires).getTime() < Date.now() },
          { name: t.made, show: made },
          { name: t.by, value: actorOf(key.by) },
        ]}
      />
    </Card>
  {/snippet}
</ObjectPage>

{#if open === 'edit' && key}
  <FormDialog title={t.editTitle(name)} about={t.editAbout} inputs={reachInputs(roles.items, tenants.items)} from={key} make={(body, was) => changeKey(was!, body)} {close} />
{/if}
{#if open === 'rotate' && key}
  <FormDialog title={t.rotateTitle(name)} about={t.rotateAbout} inputs={rotation} make={(body) => rotateKey(key, body, (made) => (shown = made))} {close} />
{/if}
{#if shown}<ShownOnce title={t.shown(shown.name)} text={shown.key} close={() => (shown = undefined)} />{/if}
