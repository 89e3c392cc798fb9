<script lang="ts">
  import ObjectButtons from '$/form/ObjectButtons.svelte'
  import { follow } from '$/live/store.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import { route } from '$/route.svelte'
  import t from '$/texts/en/backups'
  import { retentionOf, scheduleOf, selectionOf, span } from './backup'

  let { tenant, name, tab = '' }: { tenant: string; name: string; tab?: string } = $props()

  const policies = follow('backup_policy')
  const above = { title: t.title, href: '/backups/settings' }
</script>

<ObjectPage kind="backup_policy" {name} {tenant} {tab} {above} object={policies.get(`${tenant}/${name}`)} list={policies} why>
  {#snippet about(p)}{p.description ?? ''}{/snippet}
  {#snippet actions(p)}<ObjectButtons kind="backup_policy" object={p} then={() => route.go(above.href)} />{/snippet}
  {#snippet children(p)}
    <Card>
      <Facts
        facts={[
          { name: t.vms, value: selectionOf(p) },
          { name: t.store, value: p.store },
          { name: t.copyTo, value: p.copy_to, hidden: !p.copy_to },
          { name: t.schedule, value: scheduleOf(p) },
          { name: t.keep, value: retentionOf(p) },
          { name: t.rpo, value: span(p.rpo_ns), hidden: !p.rpo_ns },
          { name: t.rto, value: span(p.rto_ns), hidden: !p.rto_ns },
          { name: t.lastTest, value: p.test ? t.every(span(p.test.every_ns)) : t.never },
        ]}
      />
    </Card>
  {/snippet}
</ObjectPage>
