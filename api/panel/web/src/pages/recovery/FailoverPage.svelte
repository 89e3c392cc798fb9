<script lang="ts">
  import { moment } from '$/format'
  import { follow } from '$/live/store.svelte'
  import Card from '$/parts/Card.svelte'
  import Facts from '$/parts/Facts.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import t from '$/texts/en/recovery'
  import FailoverSteps from './FailoverSteps.svelte'
  import { measured } from './recovery.svelte'

  let { tenant, name, tab = '' }: { tenant: string; name: string; tab?: string } = $props()

  const failovers = follow('failover')
  const failover = $derived(failovers.get(`${tenant}/${name}`))
  const above = $derived(failover ? { title: failover.plan, href: `/recovery/${tenant}/${failover.plan}` } : { title: t.title, href: '/recovery' })
</script>

<ObjectPage kind="failover" {name} {tenant} {tab} {above} object={failover} list={failovers} why fixed>
  {#snippet children(run)}
    <Card>
      <Facts
        facts={[
          { name: t.time, value: moment(run.began_at) },
          { name: t.by, value: run.by },
          { name: t.reason, value: run.reason, hidden: !run.reason },
          { name: t.point, value: moment(run.point_at), hidden: !run.point_at },
          { name: t.rpo, value: measured(run, run.rpo_ns) || undefined },
          { name: t.rto, value: measured(run, run.rto_ns) || undefined },
        ]}
      />
    </Card>
    <FailoverSteps {run} />
  {/snippet}
</ObjectPage>
