<script lang="ts">
  import { api, data } from '$/api/client'
  import CardList from '$/form/CardList.svelte'
  import { where } from '$/pages/access'
  import ConnectionTest from '$/parts/ConnectionTest.svelte'
  import Facts from '$/parts/Facts.svelte'
  import connection from '$/texts/en/connection'
  import t from '$/texts/en/sso'

  const preset = { redirect_url: `${location.origin}/v1/oidc/callback`, grants: [{}] }
  let testing = $state('')

  const test = () => data(api.POST('/v1/oidc_providers/{name}/test', { params: { path: { name: testing } } }))
</script>

<CardList kind="oidc_provider" noun="oidc" texts={t} {preset} test={{ label: connection.test, run: (name) => (testing = name) }}>
  {#snippet children(provider)}
    <Facts
      facts={[
        { name: t.issuer, value: provider.issuer },
        { name: t.client, value: provider.client_id },
        { name: t.redirect, value: provider.redirect_url ?? t.redirectNone },
        ...(provider.grants ?? []).map((grant, i) => ({
          name: t.grant(i + 1),
          value: t.granted(grant.group, (grant.roles ?? []).join(', '), where(grant.tenants)),
        })),
      ]}
    />
  {/snippet}
</CardList>
{#if testing}<ConnectionTest title={connection.title(testing)} run={test} close={() => (testing = '')} />{/if}
