<script lang="ts">
  import CardList from '$/form/CardList.svelte'
  import { verdicts } from '$/live/conditions.svelte'
  import { follow } from '$/live/store.svelte'
  import { where } from '$/pages/access'
  import Conditions from '$/parts/Conditions.svelte'
  import Facts from '$/parts/Facts.svelte'
  import t from '$/texts/en/ldap'
  import sso from '$/texts/en/sso'
  import TestDialog from './TestDialog.svelte'

  const kind = 'ldap_provider'
  const providers = follow(kind)
  const conditionsOf = verdicts(kind, () => providers.items)
  let testing = $state('')
  const test = { label: t.test, run: (name: string) => (testing = name) }
</script>

<CardList {kind} noun="ldap" texts={{ ...sso, ...t }} preset={{ grants: [{}] }} undoable={false} {test}>
  {#snippet children(provider)}
    <div class="status"><Conditions conditions={conditionsOf(provider)} /></div>
    <Facts
      facts={[
        { name: t.servers, value: provider.urls?.join(', ') },
        { name: t.base, value: provider.base },
        { name: t.bind, value: provider.bind_dn },
        ...(provider.grants ?? []).map((grant, i) => ({
          name: sso.grant(i + 1),
          value: sso.granted(grant.group, (grant.roles ?? []).join(', '), where(grant.tenants)),
        })),
      ]}
    />
  {/snippet}
</CardList>
{#if testing}<TestDialog name={testing} close={() => (testing = '')} />{/if}

<style>
  .status {
    margin-bottom: var(--space-3);
  }
</style>
