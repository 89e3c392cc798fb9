<script lang="ts">
  import { untrack } from 'svelte'
  import type { Act } from '$/act/act.svelte'
  import type { Change, Objects } from '$/api/client'
  import { builtIn } from '$/pages/access'
  import Button from '$/parts/Button.svelte'
  import FormDialog from '$/parts/FormDialog.svelte'
  import Inputs from '$/parts/Inputs.svelte'
  import { type Body, type Draft, type Input, bodyOf, draftOf } from '$/parts/form'
  import t from '$/texts/en/sso'

  type Provider = Objects['OIDCProvider']
  let { provider, close }: { provider?: Provider; close: () => void } = $props()

  const inputs: Input[] = [
    { field: 'name', label: t.name, required: true, shown: () => !provider },
    { field: 'issuer', label: t.issuer, hint: t.issuerHint, required: true },
    { field: 'client_id', label: t.client, required: true },
    { field: 'client_secret', label: t.secret, hint: t.secretHint },
    { field: 'redirect_url', label: t.redirect, hint: t.redirectHint, value: `${location.origin}/v1/oidc/callback` },
    { field: 'scopes', label: t.scopes, hint: t.scopesHint, type: 'list' },
    { field: 'username_claim', label: t.usernameClaim, hint: t.usernameClaimHint },
    { field: 'groups_claim', label: t.groupsClaim, hint: t.groupsClaimHint },
  ]
  const grantInputs: Input[] = [
    { field: 'group', label: t.group, hint: t.groupHint, required: true },
    { field: 'roles', label: t.roles, type: 'list', suggest: builtIn, required: true },
    { field: 'tenants', label: t.tenants, hint: t.tenantsHint, type: 'list' },
  ]
  let last = 0
  const grant = (from?: object): { id: number; draft: Draft } => ({ id: ++last, draft: draftOf(grantInputs, from) })
  let grants = $state(untrack(() => provider?.grants?.map(grant) ?? [grant()]))

  function make(fields: Body, was?: Provider): Act {
    const name = String(fields.name)
    const secret = fields.client_secret as string | undefined // stored names have dots instead of slashes
    const client_secret = secret?.includes('#') ? secret : secret?.replaceAll('/', '.')
    const body = { ...fields, client_secret, grants: grants.map(({ draft }) => bodyOf(grantInputs, $state.snapshot(draft)).body) }
    const change: Change = was
      ? { method: 'PUT', path: `/v1/oidc_providers/${name}`, body, ifMatch: `"${was.modified}"` }
      : { method: 'POST', path: '/v1/oidc_providers', body }
    const steps = [{ name, change, undo: { kind: 'oidc_provider', name } }]
    return { title: was ? t.editTitle(name) : t.create, verb: t.save, done: t.saved(name), steps }
  }
</script>

<FormDialog title={provider ? t.editTitle(provider.name) : t.create} {inputs} from={provider} {make} {close} wide>
  {#snippet more(problem)}
    <div class="all">
      <h3>{t.grants}</h3>
      {#each grants as one, i (one.id)}
        <section aria-label={t.grant(i + 1)}>
          <Inputs inputs={grantInputs} bind:draft={one.draft} {problem} within="grants[{i}]." />
          <Button look="quiet" icon="delete" label={t.removeGrant(i + 1)} onclick={() => (grants = grants.filter(({ id }) => id !== one.id))} />
        </section>
      {/each}
      <div><Button icon="plus" onclick={() => (grants = [...grants, grant()])}>{t.addGrant}</Button></div>
    </div>
  {/snippet}
</FormDialog>

<style>
  .all {
    display: grid;
    gap: var(--space-3);
  }
  section {
    display: grid;
    grid-template-columns: 1fr 1fr 1fr auto;
    align-items: start;
    gap: var(--space-3);
  }
</style>
