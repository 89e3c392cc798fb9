<script lang="ts">
  import { type Act, act } from '$/act/act.svelte'
  import { type Objects, api, data } from '$/api/client'
  import { region } from '$/api/region'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import FormDialog from '$/parts/FormDialog.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import ShownOnce from '$/parts/ShownOnce.svelte'
  import State from '$/parts/State.svelte'
  import Table from '$/parts/Table.svelte'
  import type { Body, Input } from '$/parts/form'
  import type { Column } from '$/parts/table'
  import type { Tone } from '$/parts/tone'
  import { session } from '$/session/session.svelte'
  import plans from '$/texts/en/plans'
  import t from '$/texts/en/regions'

  type Region = Objects['Region']

  const regions = follow('region')
  const barred = $derived(session.admin && !region ? undefined : t.onlyAdmins)
  let form = $state.raw<'invite' | 'add' | Region>()
  let token = $state('')
  const health = $state<Record<string, Objects['RegionHealth'] | undefined>>({})

  $effect(() => {
    const peers = region ? [] : regions.items.filter((one) => one.cluster_id)
    const probe = (): void => {
      for (const { name } of document.hidden ? [] : peers) {
        void data(api.GET('/v1/regions/{name}/health', { params: { path: { name } } })).then(
          (answer) => (health[name] = answer),
          () => (health[name] = undefined),
        )
      }
    }
    probe()
    const timer = setInterval(probe, 15_000)
    return () => clearInterval(timer)
  })

  const tones: Record<string, Tone> = { healthy: 'good', recovering: 'busy', degraded: 'warn', unreachable: 'bad' }
  const columns: Column<Region>[] = [
    { id: 'name', title: t.name, value: (one) => one.name },
    { id: 'state', title: t.state, value: (one) => one.state ?? t.local, cell: status, width: 130 },
    { id: 'latency', title: t.latency, value: (one) => health[one.name]?.latency_seconds, cell: latency, width: 90, end: true, minor: true },
    { id: 'location', title: t.location, value: (one) => one.location, minor: true },
    { id: 'allow', title: t.allow, value: (one) => one.allow?.join(', '), minor: true },
    { id: 'tenants', title: t.tenants, value: (one) => one.tenants?.join(', '), minor: true },
    { id: 'sync', title: t.sync, value: (one) => one.sync?.join(', '), minor: true, hidden: true },
    { id: 'actions', title: t.actions, value: () => '', cell: buttons, width: 190, end: true },
  ]

  const some = (field: string, label: string, ...values: string[]): Input => ({ field, label, type: 'some', options: values.map((value) => ({ value })) })
  const permissions: Input[] = [
    some('allow', t.allow, 'view', 'operate', 'replicate', 'witness'),
    { field: 'tenants', label: t.tenants, hint: t.tenantsHint, type: 'list' },
  ]
  const grant: Input[] = [{ field: 'as', label: t.as, hint: t.asHint }, ...permissions]
  const details: Input[] = [
    { field: 'location', label: t.location },
    { field: 'capacity_vms', label: t.capacity, type: 'number' },
  ]
  const ofPeer: Input[] = [
    ...permissions,
    some('sync', t.sync, 'role', 'network', 'firewall', 'image', 'backup_policy'),
    { field: 'addresses', label: t.addresses, type: 'list', required: true },
    ...details,
  ]

  const invite = (body: Body): Act => ({
    title: t.invite,
    verb: t.invite,
    done: t.invited,
    effect: plans.invitation,
    steps: [{ name: t.invite, change: { method: 'POST', path: '/v1/region-invitations', body } }],
    then: ([answer]) => (token = (answer as Objects['Invitation']).token),
  })
  const add = (body: Body): Act => ({
    title: t.add,
    verb: t.add,
    done: t.added,
    steps: [{ name: t.add, change: { method: 'POST', path: '/v1/regions', body, hidden: ['token'] } }],
  })
  function save(body: Body, was?: Region): Act {
    const { name, modified } = was!
    const change = { method: 'PUT', path: `/v1/regions/${name}`, body: { ...body, modified } } as const
    return { title: t.editTitle(name), verb: t.save, done: t.saved(name), steps: [{ name, change }] }
  }
  function remove({ name }: Region): void {
    act({
      title: t.removeTitle(name),
      verb: t.remove,
      done: t.removed(name),
      danger: true,
      confirm: name,
      lost: [t.removeLost],
      steps: [{ name, change: { method: 'DELETE', path: `/v1/regions/${name}` } }],
      command: () => ['region', 'remove', name],
    })
  }
  const close = (): void => void (form = undefined)
</script>

{#snippet status(one: Region)}<State tone={tones[one.state ?? ''] ?? 'idle'} text={one.state ?? t.local} title={one.reason} />{/snippet}
{#snippet latency(one: Region)}
  {const seconds = $derived(health[one.name]?.latency_seconds)}
  {seconds ? `${(seconds * 1000).toFixed(1)} ms` : ''}
{/snippet}
{#snippet buttons(one: Region)}
  <Button look="quiet" icon="edit" reason={barred} onclick={() => (form = one)}>{t.edit}</Button>
  {#if one.cluster_id}<Button look="quiet" icon="delete" reason={barred} onclick={() => remove(one)}>{t.remove}</Button>{/if}
{/snippet}

<Page title={t.title} fill>
  {#snippet about()}{t.about}{/snippet}
  {#snippet actions()}
    <Button reason={barred} onclick={() => (form = 'invite')}>{t.invite}</Button>
    <Button look="primary" icon="plus" reason={barred} onclick={() => (form = 'add')}>{t.add}</Button>
  {/snippet}
  {#if regions.problem}<ProblemView problem={regions.problem} retry={() => regions.read()} />{/if}
  {#each regions.items as { name } (name)}
    {#each health[name]?.not_copied ?? [] as one (one)}
      <p><State tone="warn" long text={t.notCopied(name, `${one.kind} ${one.key ?? ''}`, one.reason)} /></p>
    {/each}
  {/each}
  <Table name="regions" label={t.title} rows={regions.items} {columns} loaded={regions.loaded} keyOf={(one) => one.name} />
</Page>
{#if form === 'invite'}
  <FormDialog title={t.invite} inputs={grant} make={invite} {close} />
{:else if form === 'add'}
  <FormDialog title={t.add} inputs={[{ field: 'token', label: t.token, type: 'secret', required: true }, ...grant]} make={add} {close} />
{:else if form}
  <FormDialog title={t.editTitle(form.name)} inputs={form.cluster_id ? ofPeer : details} from={regions.get(form.name) ?? form} make={save} {close} />
{/if}
{#if token}<ShownOnce title={t.token} about={t.tokenAbout} text={token} close={() => (token = '')} />{/if}
