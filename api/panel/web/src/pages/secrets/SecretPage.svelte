<script lang="ts">
  import { bytes } from '$/format'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import FormDialog from '$/parts/FormDialog.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import Time from '$/parts/Time.svelte'
  import { actorOf } from '$/parts/actor'
  import { route } from '$/route.svelte'
  import { can } from '$/session/can.svelte'
  import t from '$/texts/en/secrets'
  import Reveal from './Reveal.svelte'
  import Rotation from './Rotation.svelte'
  import { deleteSecrets, describeSecret, putSecret, rotateSecret, rotationText, valueInput } from './secret'

  let { tenant, name, tab = '' }: { tenant: string; name: string; tab?: string } = $props()

  const secrets = follow('secret')
  const secret = $derived(secrets.get(`${tenant}/${name}`))
  const update = $derived(can('update', 'secret', tenant, name))
  const remove = $derived(can('delete', 'secret', tenant, name))
  const reveal = $derived(can('reveal', 'secret', tenant, name))

  let open = $state<'' | 'put' | 'describe' | 'reveal' | 'schedule'>('')
  const close = (): void => void (open = '')
</script>

{#snippet changed()}<Time at={secret?.modified_at} />{/snippet}

<ObjectPage kind="secret" {name} {tenant} {tab} above={{ title: t.title, href: '/secrets' }} object={secret} list={secrets} fixed>
  {#snippet about(secret)}{secret.description ?? ''}{/snippet}
  {#snippet actions(secret)}
    <Button icon="screen" reason={reveal.allowed ? undefined : reveal.reason} onclick={() => (open = 'reveal')}>{t.reveal}</Button>
    <Button icon="edit" reason={update.allowed ? undefined : update.reason} onclick={() => (open = 'put')}>{t.put}</Button>
    <Button reason={update.allowed ? undefined : update.reason} onclick={() => (open = 'describe')}>{t.describe}</Button>
    <Button icon="restart" reason={update.allowed ? undefined : update.reason} onclick={() => rotateSecret(secret)}>{t.rotate}</Button>
    {const unfit = $derived(secret.generated ? undefined : t.notGenerated)}
    <Button reason={update.allowed ? unfit : update.reason} onclick={() => (open = 'schedule')}>{t.schedule}</Button>
    <Button icon="delete" reason={remove.allowed ? undefined : remove.reason} onclick={() => deleteSecrets([secret], () => route.go('/secrets'))}>{t.delete}</Button>
  {/snippet}
  {#snippet children(secret)}
    <Card>
      <Facts
        facts={[
          { name: t.tenant, value: secret.tenant },
          { name: t.version, value: secret.version },
          { name: t.size, value: bytes(secret.size_bytes) },
          { name: t.rotation, value: rotationText(secret) },
          { name: t.by, value: actorOf(secret.by) },
          { name: t.changed, show: changed },
        ]}
      />
    </Card>
  {/snippet}
</ObjectPage>

{#if open === 'put' && secret}<FormDialog title={t.putTitle(name)} about={t.putAbout} inputs={[valueInput]} from={secret} make={(body, was) => putSecret(was ?? secret, body)} {close} />{/if}
{#if open === 'describe' && secret}
  {const inputs = $derived([{ field: 'description', label: t.description, value: secret.description ?? '' }])}
  <FormDialog title={t.describe} {inputs} from={secret} make={(body, was) => describeSecret(was ?? secret, body)} {close} />
{/if}
{#if open === 'schedule' && secret}<Rotation {secret} {close} />{/if}
{#if open === 'reveal' && secret}<Reveal {secret} {close} />{/if}
