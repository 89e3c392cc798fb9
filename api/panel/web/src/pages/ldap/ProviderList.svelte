<script lang="ts">
  import { act } from '$/act/act.svelte'
  import type { Objects } from '$/api/client'
  import CreateButton from '$/form/CreateButton.svelte'
  import EditButton from '$/form/EditButton.svelte'
  import { verdicts } from '$/live/conditions.svelte'
  import { follow } from '$/live/store.svelte'
  import { where } from '$/pages/access'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Conditions from '$/parts/Conditions.svelte'
  import Facts from '$/parts/Facts.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/ldap'
  import sso from '$/texts/en/sso'
  import TestDialog from './TestDialog.svelte'

  const kind = 'ldap_provider'
  const providers = follow(kind)
  const conditionsOf = verdicts(kind, () => providers.items)
  let testing = $state('')

  function remove({ name, modified }: Objects['LDAPProvider']): void {
    act({
      title: sso.deleteTitle(name),
      about: t.deleteAbout,
      verb: sso.delete,
      done: sso.deleted(name),
      danger: true,
      steps: [{ name, change: { method: 'DELETE', path: `/v1/ldap_providers/${name}`, ifMatch: `"${modified}"` } }],
      command: () => ['ldap', 'delete', name],
    })
  }
</script>

<Page title={t.title}>
  {#snippet about()}{t.about}{/snippet}
  {#snippet actions()}<CreateButton {kind} label={sso.create} preset={{ grants: [{}] }} />{/snippet}
  {#if providers.problem}<ProblemView problem={providers.problem} retry={() => providers.read()} />{/if}
  {#each providers.items as provider (provider.name)}
    <Card title={provider.name}>
      {#snippet more()}
        <div>
          <Button reason={refusal('update', kind)} onclick={() => (testing = provider.name)}>{t.test}</Button>
          <EditButton {kind} object={provider} />
          <Button icon="delete" reason={refusal('delete', kind)} onclick={() => remove(provider)}>{sso.delete}</Button>
        </div>
      {/snippet}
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
    </Card>
  {:else}
    {#if providers.loaded && !providers.problem}<Card><p class="soft">{t.none}</p></Card>{/if}
  {/each}
</Page>
{#if testing}<TestDialog name={testing} close={() => (testing = '')} />{/if}

<style>
  .status {
    margin-bottom: var(--space-3);
  }
</style>
