<script lang="ts">
  import ObjectButtons from '$/form/ObjectButtons.svelte'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import State from '$/parts/State.svelte'
  import Time from '$/parts/Time.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/tls'
  import { renew, statesOf, worstOf } from './certificate'

  let { type, name, tab = '' }: { type: string; name: string; tab?: string } = $props()

  const lists = { acme_certificate: follow('acme_certificate'), service_certificate: follow('service_certificate') }
  const all = follow('certificate_state')
  const kind = $derived(type === 'acme' ? 'acme_certificate' : 'service_certificate')
  const object = $derived(lists[kind].get(name))
  const states = $derived(statesOf(all.items, kind, name))
</script>

{#snippet status()}{#if all.loaded}<State {...worstOf(states)} />{/if}{/snippet}

<ObjectPage {kind} {name} {tab} above={{ title: t.title, href: '/tls' }} {object} list={lists[kind]} state={status} why>
  {#snippet about(certificate)}{certificate.description ?? ''}{/snippet}
  {#snippet actions(object)}
    <Button icon="restart" reason={refusal('update', kind, '', name)} onclick={() => renew(kind, name)}>{t.renew}</Button>
    <ObjectButtons {kind} {object} />
  {/snippet}
  <Card title={t.types[kind]}>
    <Facts facts={[{ name: t.names, value: object?.names?.join(', ') }, { name: t.directory, value: object?.directory }]} />
  </Card>
  {#each states as one (one.name)}
    {#snippet expires()}<Time at={one.not_after} />{/snippet}
    {#snippet renewal()}<Time at={one.renew_at} />{/snippet}
    <Card title={one.node ?? t.allNodes}>
      <Facts
        facts={[
          { name: t.state, value: worstOf([one]).text },
          { name: t.serial, value: one.serial },
          { name: t.expires, show: expires, hidden: !one.not_after },
          { name: t.renewal, show: renewal, hidden: !one.renew_at },
          { name: t.error, value: one.reason, hidden: !one.reason },
        ]}
      />
    </Card>
  {/each}
</ObjectPage>
