<script lang="ts">
  import Sentence from '$/act/Sentence.svelte'
  import { linkOf } from '$/act/links'
  import { createHref, editHref, isWritable } from '$/form/href'
  import GuideLink from '$/manual/GuideLink.svelte'
  import { manual } from '$/manual/manual.svelte'
  import { hrefOf } from '$/pages/registry'
  import Button from '$/parts/Button.svelte'
  import Copy from '$/parts/Copy.svelte'
  import Dialog from '$/parts/Dialog.svelte'
  import type { Condition } from '$/parts/condition'
  import { route } from '$/route.svelte'
  import { session } from '$/session/session.svelte'
  import t from '$/texts/en/health'
  import { fromCondition, nameOf, subjectOf } from './finding'
  import { type Remedy, remedyOf } from './remedy'

  let { condition, close }: { condition: Condition; close: () => void } = $props()

  const { kind, name, tenant, advice } = $derived(condition)
  const command = $derived(advice?.command ?? condition.next)
  const remedy = $derived(remedyOf(advice?.parts))
  const page = $derived(hrefOf(kind, name, tenant))
  const cause = $derived.by(() => {
    const [kind = '', ...key] = condition.caused_by?.split('/') ?? []
    const { name, tenant } = subjectOf(kind, key.join('/'))
    return { kind, name, tenant, href: hrefOf(kind, name, tenant) }
  })

  function follow({ href, run }: Partial<Remedy>): void {
    close()
    if (href) route.go(href)
    else void run?.()
  }
</script>

<Dialog title="{fromCondition(condition).title}: {nameOf(condition)}" {close}>
  <p><Sentence text={condition.reason} hint={condition.hint} /></p>
  {#if advice?.manual}
    {const { hint, manual_command: command } = $derived(advice)}
    <div class="step"><h3>{t.whatToDo}</h3><p><Sentence text={advice.manual} {hint} {command} link={linkOf({ command })} /></p></div>
  {/if}
  {#if command}
    <details open={!!advice?.command && !remedy}>
      <summary class="soft">{remedy ? t.commandOf(remedy.label) : t.command}</summary>
      <code>{command}</code><Copy text={command} />
    </details>
  {/if}
  <GuideLink guide={manual.current?.ofCondition(condition.code)} />
  {#snippet footer()}
    {#if page && page !== route.path}<Button onclick={() => follow({ href: page })}>{t.open(name, kind)}</Button>{/if}
    {#if advice?.parts?.words?.includes('STORE')}
      <Button onclick={() => follow({ href: createHref('backup_store') })}>{t.addStore}</Button>
    {/if}
    {#if remedy}
      <Button onclick={() => follow(remedy)}>{remedy.label}</Button>
    {:else if cause.href && cause.href !== page && (cause.tenant || !session.tenants.length)}
      <Button onclick={() => follow(cause)}>{t.open(cause.name, cause.kind)}</Button>
    {:else if isWritable(kind)}
      <Button onclick={() => follow({ href: editHref(kind, name, tenant) })}>{t.remedies.edit}</Button>
    {/if}
  {/snippet}
</Dialog>

<style>
  p,
  code {
    overflow-wrap: anywhere;
  }
  .step {
    padding: var(--space-3) var(--space-4);
    border-radius: var(--radius);
    background: var(--busy-soft);
  }
  summary {
    line-height: 24px;
    cursor: pointer;
  }
</style>
