<script lang="ts">
  import { untrack } from 'svelte'
  import { act } from '$/act/act.svelte'
  import { plain } from '$/act/wording'
  import { type Objects, type Problem, api, data, problemOf } from '$/api/client'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Field from '$/parts/Field.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Rows from '$/parts/Rows.svelte'
  import { route } from '$/route.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/updates'

  type Args = Objects['UpdateArgs']

  // The form starts with the settings of an unfinished update, so that starting it again resumes that update.
  let { nodes, unfinished }: { nodes: string[]; unfinished?: Args } = $props()

  const preset = untrack(() => unfinished)
  const first = route.query.get('node') ?? preset?.nodes?.join(' ') ?? ''
  let chosen = $state(first)
  let reboot = $state(preset?.reboot ?? 'if-needed')
  let unmovable = $state(preset?.unmovable ?? 'fail')
  let check = $state(preset?.check ?? '')
  let planned = $state.raw<{ args: Args; plan: Objects['UpdatePlan'] }>()
  let problem = $state.raw<Problem>()

  const selection = $derived(chosen ? { nodes: chosen.split(' ') } : { all: true })
  const args: Args = $derived({ ...selection, reboot, unmovable, check: check.trim() || undefined })
  const plan = $derived(planned?.args === args ? planned.plan : undefined)
  const order = $derived(plan?.nodes ?? [])
  const problems = $derived((plan?.hints ?? plan?.problems ?? []).map((text) => plain(text)))
  const staying = $derived(order.flatMap((one) => (one.unmovable ?? []).map((vm) => ({ ...vm, node: one.node }))))
  const cells = (...texts: (string | number | undefined)[]) => texts.map((text) => ({ text }))
  const rowOf = (one: Objects['NodeUpdatePlan'], i: number) =>
    cells(i + 1, one.leader ? t.leader(one.node) : one.node, one.pending, t.plannedReboots[one.reboot], one.migrations)

  async function submit(event: SubmitEvent): Promise<void> {
    event.preventDefault()
    const body = args
    planned = undefined
    problem = undefined
    try {
      planned = { args: body, plan: await data(api.POST('/v1/updates/plan', { body })) }
    } catch (cause) {
      problem = problemOf(cause)
    }
  }

  function start(): void {
    const flags = ['--reboot', reboot, '--unmovable', unmovable, ...(args.check ? ['--check', args.check] : [])]
    const command = ['node', 'update', ...(args.nodes ?? ['--all']), ...flags]
    act({
      title: t.form,
      about: staying.length ? t.stops(staying.map((one) => one.vm)) : t.about,
      verb: t.start,
      done: t.started,
      others: true, // the page shows the progress
      steps: [{ name: t.form, change: { method: 'POST', path: '/v1/updates', body: args } }],
      command: () => command,
    })
  }
</script>

{#snippet options(labels: Record<string, string>)}
  {#each Object.entries(labels) as [value, label] (value)}<option {value}>{label}</option>{/each}
{/snippet}

<Card title={t.form}>
  <form onsubmit={submit}>
    <Field label={t.nodes}>
      {#snippet children(field)}
        <select {...field} bind:value={chosen}>
          {#each new Set(['', ...nodes, first]) as value (value)}<option {value}>{value || t.all}</option>{/each}
        </select>
      {/snippet}
    </Field>
    <Field label={t.reboot}>
      {#snippet children(field)}<select {...field} bind:value={reboot}>{@render options(t.reboots)}</select>{/snippet}
    </Field>
    <Field label={t.unmovable}>
      {#snippet children(field)}<select {...field} bind:value={unmovable}>{@render options(t.unmovables)}</select>{/snippet}
    </Field>
    <Field label={t.check} hint={t.checkHint}>
      {#snippet children(field)}<input {...field} spellcheck="false" bind:value={check} />{/snippet}
    </Field>
    <div class="all"><Button type="submit" reason={refusal('execute', 'host_command') ?? refusal('drain', 'node')}>{t.plan}</Button></div>
  </form>
</Card>
{#if problem}<ProblemView {problem} />{/if}
{#if plan}
  <Card title={t.planTitle}>
    {#snippet more()}<Button look="primary" reason={problems[0]} onclick={start}>{t.start}</Button>{/snippet}
    <div class="parts">
      {#each problems as text (text)}<p role="alert"><strong>{t.blocked(text)}</strong></p>{/each}
      <Rows heads={t.planHeads} rows={order.map(rowOf)} empty={t.none} />
      <Rows heads={t.unmovableHeads} rows={staying.map((one) => cells(one.vm, one.node, one.reason))} empty={t.allMove} />
      {#each plan.notes ?? [] as note (note)}<p class="soft">{note}</p>{/each}
    </div>
  </Card>
{/if}

<style>
  form,
  .parts {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: var(--space-3);
  }
  form {
    grid-template-columns: repeat(auto-fit, minmax(200px, 1fr));
    align-items: start;
  }
  .all {
    grid-column: 1 / -1;
  }
</style>
