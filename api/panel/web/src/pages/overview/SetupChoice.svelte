<script lang="ts">
  import { createHref } from '$/form/href'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Page from '$/parts/Page.svelte'
  import { route } from '$/route.svelte'
  import overview from '$/texts/en/overview'
  import texts from '$/texts/en/setup'

  // A step of the checklist that has several ways. Each leads to a form that makes its result the default for new VMs.
  const t = $derived(route.path === '/setup/network' ? texts.network : texts.storage)
  const asSetup = (href: string): string => `${href}&setup`
  const hrefs: Record<string, string> = {
    lan: asSetup(createHref('network', { name: 'default', driver: 'bridge' })),
    vlan: asSetup(createHref('network', { name: 'default', driver: 'vlan' })),
    nat: asSetup(createHref('network', { name: 'default', driver: 'nat', span: 'cluster', subnets: ['10.80.0.0/24'] })),
    nfs: asSetup(createHref('pool', { name: 'nas', driver: 'nfs', revoke_locks: true })),
    shared: asSetup(createHref('pool', { name: 'shared', driver: 'rbd' })),
    disks: '/storage/disks',
  }
</script>

<Page title={t.title} above={{ title: overview.title, href: '/' }}>
  <p>{t.about}</p>
  <div class="ways">
    {#each Object.entries(t.ways) as [way, { title, about, action }] (way)}
      <Card {title}>
        <p class="soft">{about}</p>
        <Button href={hrefs[way]}>{action}</Button>
      </Card>
    {/each}
  </div>
</Page>

<style>
  .ways {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(240px, 1fr));
    gap: var(--space-4);
  }
  .soft {
    margin-bottom: var(--space-3);
  }
</style>
