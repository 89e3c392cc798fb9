<script lang="ts">
  import { untrack } from 'svelte'
  import { SvelteMap } from 'svelte/reactivity'
  import { type Change, type Problem, problemOf, send } from '$/api/client'
  import { latestOf } from '$/live/tasks'
  import Amount from '$/parts/Amount.svelte'
  import Button from '$/parts/Button.svelte'
  import Dialog from '$/parts/Dialog.svelte'
  import Field from '$/parts/Field.svelte'
  import Icon from '$/parts/Icon.svelte'
  import Inputs from '$/parts/Inputs.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import { onlyUnfilled } from '$/parts/form'
  import form from '$/texts/en/form'
  import t from '$/texts/en/parts'
  import texts from '$/texts/en/plans'
  import PlanView from './PlanView.svelte'
  import Same from './Same.svelte'
  import StepRows from './StepRows.svelte'
  import { type Act, type Chosen, type Outcome, type Plan, type Step, acting, atOnce, inTurn, taskIn, toast } from './act.svelte'
  import { followDefaults } from './defaults.svelte'
  import { naming } from './naming'
  import { losesData, warningsIn } from './plan'
  import { type Checked, rowOf, standOf } from './stand'
  import { undo } from './undo'
  import { plainError } from './wording'

  let { act }: { act: Act } = $props()

  const awaitedMax = 20 // plans that are shown in full, and for which the button waits; the other steps are planned meanwhile
  const pause = 300 // ms without a key, after which what was typed is planned

  let chosen = $state<Chosen>({})
  const checked = new SvelteMap<Step, Checked>()
  let choiceProblem = $state.raw<Problem>()
  let touched = $state(false)
  let attempt = $state(0)
  let typed = $state('')
  let typing = $state(false)
  let timer: ReturnType<typeof setTimeout> | undefined
  const choices = $derived(act.choices ?? [])
  let stage = $state<'asking' | 'working' | 'ended'>('asking')
  let outcomes = $state.raw<Outcome[]>([])
  const keys = new Map<Step, string>() // request IDs: what is tried again happens once

  $effect.pre(() => {
    chosen = Object.fromEntries((act.choices ?? []).map((choice) => [choice.name, choice.value ?? false]))
  })
  followDefaults(() => choices, () => chosen)

  function type(): void {
    typing = true
    clearTimeout(timer)
    timer = setTimeout(() => (typing = false), pause)
  }

  function enter(name: string, text: string): void {
    chosen[name] = text
    type()
  }

  function changeOf(step: Step): Change {
    return typeof step.change === 'function' ? step.change($state.snapshot(chosen)) : step.change
  }

  $effect(() => {
    if (typing || stage !== 'asking') return // the change itself makes other objects, which would be planned anew
    void attempt
    const changes = new Map(act.steps.map((step) => [step, step.planned?.($state.snapshot(chosen)) ?? changeOf(step)]))
    const planning = new AbortController()
    untrack(() => checked.clear())
    choiceProblem = undefined
    void planAll(changes, planning.signal)
    return () => planning.abort()
  })

  async function planAll(changes: Map<Step, Change>, signal: AbortSignal): Promise<void> {
    try {
      await act.check?.($state.snapshot(chosen))
    } catch (cause) {
      if (!signal.aborted) choiceProblem = problemOf(cause)
      return
    }
    await inTurn([...changes], atOnce, async ([step, change]) => {
      if (signal.aborted) return
      const result = await send<Plan>(change, { plan: true }).then(
        ({ answer }) => ({ plan: answer }),
        (cause) => ({ problem: problemOf(cause) }),
      )
      if (!signal.aborted) checked.set(step, result)
    })
  }

  const many = $derived(act.steps.length > 1)
  const possible = $derived(act.steps.filter((step) => !checked.get(step)?.problem))
  const skipped = $derived(act.steps.length - possible.length)
  const plans = $derived.by(() => {
    const made = possible.flatMap((step) => checked.get(step)?.plan ?? [])
    return made.length && made.length >= Math.min(awaitedMax, possible.length) ? made : undefined
  })
  const problem = $derived(choiceProblem ?? (possible.length ? undefined : [...checked.values()][0]?.problem))
  const atField = $derived(choices.some(({ name, value }) => problem?.fields[name] && typeof (value ?? false) !== 'boolean'))
  const marked = $derived(touched && !typing ? problem : undefined)
  const rows = $derived.by(() => {
    const byStep = new Map(outcomes.map((outcome) => [outcome.step, { ...outcome, task: outcome.task && latestOf(outcome.task) }]))
    return act.steps.map((step) => rowOf(step, checked.get(step), byStep.get(step)))
  })

  const warned = $derived(stage === 'asking' ? warningsIn(plans).length : 0)
  const deletesVolume = ({ changes }: Plan): boolean => !!changes?.some(({ kind, after }) => kind === 'volume' && !after)
  const danger = $derived(act.danger || plans?.some((plan) => losesData(plan) || deletesVolume(plan)))
  const first = $derived(act.steps[0])

  const tasks = $derived(outcomes.flatMap(({ task }) => (task ? [latestOf(task)] : [])))
  const failed = $derived(outcomes.filter((outcome) => outcome.problem))
  const stand = $derived(standOf(outcomes, stage === 'ended', tasks))
  const busy = $derived(stage === 'working')
  const waits = $derived(act.confirm !== undefined && typed !== act.confirm)

  /** confirmedChange accepts the losses of a step only if its plan was on the screen. */
  function confirmedChange(step: Step, shown: Plan[] = []): Change {
    const plan = checked.get(step)?.plan
    return plan && shown.includes(plan) && losesData(plan) ? { ...changeOf(step), acceptLoss: true } : changeOf(step)
  }

  async function go(event: SubmitEvent): Promise<void> {
    event.preventDefault()
    if (waits || !plans) return
    const shown = plans
    stage = 'working'
    const made: Outcome[] = outcomes.filter((outcome) => !outcome.problem)
    const left = possible.filter((step) => !made.some((outcome) => outcome.step === step))
    await inTurn(left, atOnce, async (step) => {
      const key = keys.get(step) ?? crypto.randomUUID()
      keys.set(step, key)
      try {
        const { answer, index } = await send(confirmedChange(step, shown), { key })
        await step.after?.(answer)
        made.push({ step, index, answer, task: act.others ? undefined : taskIn(answer) })
      } catch (cause) {
        const why = problemOf(cause)
        if (why.code !== 'unknown') keys.delete(step) // the refusal is the answer to this ID
        made.push({ step, problem: why })
      }
      outcomes = [...made]
    })
    stage = 'ended'
  }

  // It closes by itself once all went well.
  $effect(() => {
    if (stand === 'done' && !skipped) finish()
  })

  function finish(): void {
    const changes = outcomes.flatMap(({ step, index, task }) => (step.undo && index && !task ? [{ ...step.undo, index }] : []))
    const { done, then } = act
    const succeeded = rows.filter(({ state }) => state === 'done').map(({ step }) => step.name)
    const answers = outcomes.filter(({ problem }) => !problem).map(({ answer }) => answer)
    acting.act = undefined
    const message = typeof done === 'string' ? done : done(chosen)
    toast(naming(message, succeeded), changes.length ? { undo: () => undo(changes) } : {})
    then?.(answers, $state.snapshot(chosen))
  }

  /** override only selects a choice: the user still sees the new plan, and confirms it. */
  function override(name: string): void {
    chosen[name] = true
    outcomes = []
    stage = 'asking'
  }

  function close(): void {
    if (many && rows.some(({ state }) => state === 'done')) finish()
    else acting.act = undefined
  }
</script>

{#snippet overrides(refusal: Problem)}
  {#each choices.filter(({ name }) => refusal.options.includes(name) && chosen[name] === false) as { name, label } (name)}
    <Button onclick={() => override(name)}>{label}</Button>
  {/each}
{/snippet}

<Dialog title={act.title} {close} {busy} wide={many}>
  <form id="act" onsubmit={go} oninput={() => (touched = true)}>
    {#if act.about}<p class="soft">{act.about}</p>{/if}

    {#if stage === 'asking'}
      {#each choices as choice (choice.name)}
        {#if Array.isArray(choice.value)}
          {const { name, label, hint, options } = $derived(choice)}
          <Inputs inputs={[{ field: name, type: 'some', label, hint, options }]} bind:draft={chosen} problem={marked} />
        {:else if typeof choice.value === 'string'}
          <Field label={choice.label} hint={choice.hint} field={choice.name} problem={marked}>
            {#snippet children(attributes)}
              {#if choice.options}
                <select {...attributes} bind:value={chosen[choice.name]}>
                  {#each choice.options as option (option.value)}<option value={option.value}>{option.label ?? option.value}</option>{/each}
                </select>
              {:else if choice.size}
                {const { name, label } = $derived(choice)}
                <Amount {label} {attributes} bind:value={() => String(chosen[name]), (text) => enter(name, text)} />
              {:else}
                <input {...attributes} autocomplete="off" spellcheck="false" bind:value={chosen[choice.name]} oninput={type} />
              {/if}
            {/snippet}
          </Field>
        {:else}
          <label class="choice">
            <input type="checkbox" checked={chosen[choice.name] === true} onchange={(event) => (chosen[choice.name] = event.currentTarget.checked)} />
            <span>{choice.label}{#if choice.hint}<small class="soft">{choice.hint}</small>{/if}</span>
          </label>
        {/if}
      {/each}

      <!-- Above the plan, which may be longer than the screen. -->
      {#if act.confirm !== undefined}
        <Field label={t.act.type(act.confirm)}>
          {#snippet children(attributes)}<input {...attributes} bind:value={typed} autocomplete="off" spellcheck="false" />{/snippet}
        </Field>
      {/if}

      {#if problem && atField && touched}
        <p class="soft">{form.marked}</p>
      {:else if problem && atField && onlyUnfilled(problem, chosen)}
        <p class="soft">{form.first}</p>
      {:else if problem && (!many || choiceProblem)}
        <ProblemView {problem} foreseen={!touched} retry={() => attempt++}>{@render overrides(problem)}</ProblemView>
      {:else if many}
        <StepRows {rows} {overrides} />
        {#if skipped}<p>{problem ? t.act.nonePossible : ''} <Button icon="restart" onclick={() => attempt++}>{t.act.checkAgain}</Button></p>{/if}
        {#if !problem}
          {const more = $derived(Math.max(0, possible.length - awaitedMax))}
          <PlanView plans={plans?.slice(0, awaitedMax)} effect={act.effect} lost={act.lost ?? []} {more} warned />
        {/if}
      {:else}
        <PlanView {plans} effect={act.effect} lost={act.lost ?? []} />
      {/if}

      {#if first}<Same command={act.command?.(first, chosen)} change={confirmedChange(first, plans)} />{/if}
    {:else if many}
      <StepRows {rows} />
    {:else}
      {#if failed[0]?.problem}<ProblemView problem={failed[0].problem}>{@render overrides(failed[0].problem)}</ProblemView>{/if}
      {#each tasks as task (task.name)}
        <div class="task">
          <span>{task.object?.split('/').pop()}</span>
          <span class="soft">{task.error ? plainError(task.error.message_hint ?? task.error.message) : task.state === 'cancelled' ? task.state : (task.step ?? task.state)}</span>
          <progress max="100" value={task.state === 'done' ? 100 : (task.percent ?? 0)} aria-label={task.object}></progress>
        </div>
      {/each}
      {#if stage === 'working' && !tasks.length}<p role="status" class="soft">{t.act.working}</p>{/if}
    {/if}
  </form>

  {#snippet footer()}
    {#if stage === 'asking' || failed.length}
      {#if warned}<span class="warned"><Icon name="warn" />{texts.warnings(warned)}</span>{/if}
      <Button {busy} onclick={close}>{many && outcomes.length ? t.close : t.cancel}</Button>
      <Button type="submit" form="act" look={danger ? 'danger' : 'primary'} busy={busy || !plans} reason={waits ? t.act.type(act.confirm!) : undefined}>
        {failed.length ? t.retry : skipped && possible.length ? t.act.some(act.verb, possible.length, act.steps.length) : act.verb}
      </Button>
    {:else}
      <Button {busy} onclick={close}>{stand === 'running' ? t.act.background : t.close}</Button>
    {/if}
  {/snippet}
</Dialog>

<style>
  form {
    display: flex;
    flex-direction: column;
    gap: var(--space-4);
  }
  .warned {
    display: flex;
    align-items: center;
    gap: 6px;
    margin-right: auto;
    color: var(--warn);
    font-weight: 500;
  }
  .choice {
    display: flex;
    align-items: flex-start;
    gap: var(--space-2);
  }
  .choice input {
    margin: 3px 0 0;
    accent-color: var(--accent);
  }
  small {
    display: block;
    font-size: var(--type-small);
  }
  .task {
    display: grid;
    grid-template-columns: 1fr auto;
    gap: 4px var(--space-3);
  }
  progress {
    grid-column: 1 / -1;
    width: 100%;
    height: 6px;
    accent-color: var(--accent);
  }
</style>
