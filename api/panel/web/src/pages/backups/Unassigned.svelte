<script lang="ts">
  import { type Chosen, act } from '$/act/act.svelte'
  import type { Objects } from '$/api/client'
  import { moment } from '$/format'
  import { polled } from '$/live/polled.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import t from '$/texts/en/stores'

  // The backups in a store that belong to no tenant. They are read again when revision changes.
  let { store, revision }: { store: string; revision: unknown } = $props()

  const list = polled<Objects['UnassignedBackups']>(
    () => `/v1/backup_stores/${store}/unassigned`,
    () => revision,
  )

  function assign({ tenant, tenant_id }: Objects['UnassignedGroup']): void {
    const other = ({ to }: Chosen) => (String(to ?? '').trim() === tenant ? '' : String(to ?? '').trim())
    const body = (chosen: Chosen) => ({ from: tenant, from_id: tenant_id, to: other(chosen) || undefined })
    act({
      title: t.assignTitle(tenant),
      about: t.assignAbout,
      verb: t.assign,
      done: `${store}: ${t.assigned}`,
      choices: [{ name: 'to', label: t.assignTo, hint: t.assignToHint, value: tenant }],
      steps: [{ name: store, change: (chosen) => ({ method: 'POST', path: `/v1/backup_stores/${store}/assign`, body: body(chosen) }) }],
      command: (_, chosen) => [
        ...['backup-store', 'assign', store, '--from', tenant],
        ...(tenant_id ? ['--from-id', tenant_id] : []),
        ...(other(chosen) ? ['--to', other(chosen)] : []),
      ],
    })
  }
</script>

{#if list.problem}<ProblemView problem={list.problem} />{/if}
{#if list.now?.groups?.length}
  <Card title={t.unassigned} tone="warn">
    <p>{t.unassignedAbout}</p>
    {#each list.now.groups as group (`${group.tenant}/${group.tenant_id}`)}
      <div>
        <span><b>{group.tenant}</b>: {t.group(group.backups, group.vms ?? [], group.vm_count, moment(group.newest))}</span>
        <Button onclick={() => assign(group)}>{t.assign}…</Button>
      </div>
    {/each}
  </Card>
{/if}

<style>
  div {
    display: flex;
    align-items: center;
    justify-content: space-between;
    gap: var(--space-3);
    margin-top: var(--space-3);
  }
</style>
