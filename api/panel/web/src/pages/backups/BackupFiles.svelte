<script lang="ts">
  import { type Objects, type Problem, api, data, problemOf } from '$/api/client'
  import { inRegion } from '$/api/region'
  import { bytes, moment } from '$/format'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import t from '$/texts/en/backups'

  let { tenant, name }: { tenant: string; name: string } = $props()

  let listing = $state.raw<Objects['BackupFiles']>()
  let problem = $state.raw<Problem>()
  let busy = $state(false)

  const join = (file: string): string => `${listing?.path.replace(/\/$/, '')}/${file}`
  const link = (path: string): string => inRegion(`/v1/backups/${name}/content?${new URLSearchParams({ tenant, path })}`)

  async function open(path: string): Promise<void> {
    ;[busy, problem] = [true, undefined]
    try {
      listing = await data(api.GET('/v1/backups/{name}/files', { params: { path: { name }, query: { tenant, path } } }))
    } catch (cause) {
      problem = problemOf(cause)
    }
    busy = false
  }
</script>

<Card title={listing?.path ?? t.files}>
  {#if problem}<ProblemView {problem} />{/if}
  {#if !listing}
    <p class="soft">{t.filesAbout}</p>
    <Button icon="search" {busy} onclick={() => open('/')}>{t.browse}</Button>
  {:else}
    {const parent = $derived(listing.path.replace(/\/[^/]*$/, '') || '/')}
    {#if listing.path !== '/'}<Button look="quiet" icon="up" {busy} onclick={() => open(parent)}>{t.parent}</Button>{/if}
    <ul>
      {#each listing.files ?? [] as file, i (i)}
        {const folder = $derived(file.type === 'directory')}
        <li>
          {#if folder}
            <Button look="quiet" icon="right" {busy} onclick={() => open(join(file.name))}>{file.name}</Button>
          {:else}<span class="name">{file.name}</span>{/if}
          <span class="soft">
            {[file.detail, file.size_bytes && !folder && bytes(file.size_bytes), file.modified_at && moment(file.modified_at)].filter(Boolean).join(' · ')}
          </span>
          {#if folder || file.type === 'file'}
            <Button look="quiet" icon="download" label={t.download(file.name)} href={link(join(file.name))} download={file.name + (folder ? '.tar' : '')} />
          {/if}
        </li>
      {/each}
    </ul>
    {#if listing.truncated}<p class="soft">{t.truncated}</p>{/if}
  {/if}
</Card>

<style>
  p {
    margin-bottom: var(--space-3);
  }
  li {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: var(--space-1) var(--space-3);
    min-height: 40px;
    border-top: 1px solid var(--line);
    overflow-wrap: anywhere;
  }
  li .soft {
    margin-left: auto;
  }
  .name {
    padding-left: var(--space-3);
  }
</style>
