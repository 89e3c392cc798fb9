<script lang="ts">
  import { inRegion } from '$/api/region'
  import EditButton from '$/form/EditButton.svelte'
  import { bytes, moment } from '$/format'
  import { follow } from '$/live/store.svelte'
  import Ref from '$/pages/Ref.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Copy from '$/parts/Copy.svelte'
  import Facts from '$/parts/Facts.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import Page from '$/parts/Page.svelte'
  import State from '$/parts/State.svelte'
  import { route } from '$/route.svelte'
  import { refusal } from '$/session/can.svelte'
  import { session } from '$/session/session.svelte'
  import areas from '$/texts/en/areas'
  import t from '$/texts/en/images'
  import Vulnerabilities from '../vulnerabilities/Report.svelte'
  import ImageProgress from './ImageProgress.svelte'
  import { deleteImages, fetchAgain, fetchOf, placesOf, stateOf, toggleSharing } from './image'

  let { tenant, name, tab = '' }: { tenant: string; name: string; tab?: string } = $props()

  const above = { title: t.title, href: '/images' }
  const tabs = [{ id: 'vulnerabilities', title: areas.vulnerabilities.title }]
  const images = follow('image')
  const replicas = follow('replica')
  const tasks = follow('task', 'verb=image.fetch')
  const volumes = follow('volume')
  const image = $derived(images.get(`${tenant}/${name}`))
  const places = $derived(image ? placesOf(image, replicas.items) : [])
  const ready = $derived(places.filter((place) => place.state === 'ready'))
  const fetch = $derived(image && fetchOf(image, tasks.items))
  const used = $derived(volumes.items.filter((volume) => volume.tenant === tenant && volume.image === name).length)
</script>

{#if tab === 'vulnerabilities' && images.loaded && !image}
  <!-- The report of a shared image is also available to tenants that cannot list it. -->
  <Page title={name} {above}><Vulnerabilities kind="image" {tenant} {name} /></Page>
{:else}
  <ObjectPage kind="image" {name} {tenant} {tab} {tabs} {above} object={image} list={images} why>
    {#snippet state(image)}<State {...stateOf(image, places, fetch)} />{/snippet}
    {#snippet actions(image)}
      {#if image.url && !ready.length}<Button icon="restart" reason={refusal('upload', 'image', tenant, name)} onclick={() => fetchAgain(image)}>{t.again}</Button>{/if}
      <Button icon="download" href={inRegion(`/v1/images/${name}/content?tenant=${tenant}`)} reason={ready.length ? refusal('read', 'image', tenant, name) : t.missing}>{t.export}</Button>
      <Button icon="tenant" reason={session.tenants.length ? t.shareRefused : refusal('update', 'image', tenant, name)} onclick={() => toggleSharing(image)}>
        {image.shared ? t.unshare.verb : t.share.verb}
      </Button>
      <EditButton kind="image" object={image} />
      <Button icon="delete" reason={refusal('delete', 'image', tenant, name)} onclick={() => deleteImages([image], () => route.go('/images'))}>{t.delete}</Button>
    {/snippet}
    {#snippet children(image)}
      {#snippet sum()}<code>{image.sha256}</code><Copy text={image.sha256} />{/snippet}
      {#if tab === 'vulnerabilities'}
        <Vulnerabilities kind="image" {tenant} {name} />
      {:else}
        {#if !ready.length}<ImageProgress {image} {fetch} />{/if}
        <div class="sides">
          <Card>
            <Facts
              facts={[
                { name: t.description, value: image.description, hidden: !image.description },
                { name: t.format, value: image.format },
                { name: t.size, value: bytes(image.size_bytes || ready[0]?.file_bytes) },
                { name: t.checksum, show: sum, hidden: !image.sha256 },
                { name: t.source, value: image.checksum, hidden: !image.checksum },
                { name: t.url, value: image.url, hidden: !image.url },
                { name: t.made, value: moment(image.created_at) },
                { name: t.disks, value: used },
                { name: t.tenant, value: tenant, hidden: tenant === 'default' },
                { name: t.shared, value: t.sharedWith, hidden: !image.shared },
                { name: t.labels, value: Object.entries(image.labels ?? {}).map((pair) => pair.join('=')).join(', '), hidden: !image.labels },
              ]}
            />
          </Card>
          <Card title={t.places}>
            <ul>
              {#each places as place (place.name)}
                <li><Ref kind="node" key={place.node} /><State tone={place.state === 'ready' ? 'good' : place.state === 'failed' ? 'bad' : 'busy'} text={place.reason || (t.states[place.state] ?? place.state)} /></li>
              {:else}
                <li class="soft">{t.placesNone}</li>
              {/each}
            </ul>
            {#if ready.length}<p class="soft">{t.placesHint}</p>{/if}
          </Card>
        </div>
      {/if}
    {/snippet}
  </ObjectPage>
{/if}

<style>
  .sides {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(100%, 400px), 1fr));
    align-items: start;
    gap: var(--space-4);
  }
  li {
    display: flex;
    flex-wrap: wrap;
    gap: 0 var(--space-4);
    padding: 5px 0;
  }
</style>
