<script lang="ts">
  import Sentence from '$/act/Sentence.svelte'
  import GuideLink from '$/manual/GuideLink.svelte'
  import { manual } from '$/manual/manual.svelte'
  import { hrefOf } from '$/pages/registry'
  import Button from '$/parts/Button.svelte'
  import Icon from '$/parts/Icon.svelte'
  import Remedy from '$/parts/Remedy.svelte'
  import Time from '$/parts/Time.svelte'
  import { wordsOf } from '$/parts/fields'
  import t from '$/texts/en/health'
  import FindingRow from './FindingRow.svelte'
  import { type Group, causesOf, groupsOf, levels, nameOf, readable } from './finding'

  let { group, own }: { group: Group; own: boolean } = $props()

  const namesMax = 3
  const reasonsMax = 2 // of checks without a result, whose common title says nothing
  const pageSize = 20
  let open = $state(false)
  let shown = $state(pageSize)

  const { level, title, findings, effects } = $derived(group)
  const only = $derived(findings.length === 1 ? findings[0] : undefined)
  const names = $derived([...new Set(findings.map(nameOf))])
  const href = $derived(only && hrefOf(only.kind, only.name, only.tenant))
</script>

<li data-tone={levels[level].tone}>
  <div class="line">
    <span class="level" role="img" aria-label={t.levels[level]} title={t.levels[level]}><Icon name={levels[level].icon} /></span>
    <div class="text">
      <strong>{title}</strong>
      {#if only && (own || !only.name)}
        {#if !open}<p class="soft">{readable(only.reason)}</p>{/if}
      {:else if only}
        <p><a class="soft" {href}>{wordsOf(only.kind)} {nameOf(only)}</a></p>
      {:else if !own}
        <p class="soft">{names.slice(0, namesMax).join(', ')} {names.length > namesMax ? t.others(names.length - namesMax) : ''}</p>
      {/if}
    </div>
    <div class="buttons">
      {#if only?.condition}
        <Remedy condition={only.condition} />
      {:else if only?.source}
        <Button href={hrefOf(only.source.kind, only.source.name)}>{only.source.label}</Button>
      {:else if !open}
        <Button look="quiet" tabindex={-1} onclick={() => (open = true)}>{t.showAll(findings.length)}</Button>
      {/if}
      <Button look="quiet" icon={open ? 'up' : 'down'} label={t.details(title)} aria-expanded={open} onclick={() => (open = !open)} />
    </div>
  </div>
  {#if !open && !own && level !== 'ok'}
    <div class="text below soft">
      {#if only?.name}
        <p>{readable(only.reason)}</p>
      {:else if !only && level === 'unknown'}
        {#each findings.slice(-reasonsMax) as { reason }, i (i)}<p>{readable(reason)}</p>{/each}
      {/if}
      {#if effects.length}<p>{t.effects(effects.length)}</p>{/if}
    </div>
  {:else if open && only}
    {const { advice, next, observed_at } = $derived({ ...only.condition })}
    <div class="details" data-details>
      <p><Sentence text={only.condition?.reason ?? only.reason} hint={only.condition?.hint} /></p>
      {#if advice?.manual}<p><Sentence text={advice.manual} hint={advice.hint} command={advice.manual_command} /></p>{/if}
      {#if next}<code class="soft">{next}</code>{/if}
      {#if only.condition}<GuideLink guide={manual.current?.ofCondition(only.condition.code)} />{/if}
      {#if observed_at}<small class="soft">{t.evidence} <Time at={observed_at} /></small>{/if}
    </div>
    {#if effects.length}
      <ul aria-label={t.effects(effects.length)}>
        {#each groupsOf(effects, false) as effect (effect.key)}<FindingRow group={effect} {own} />{/each}
      </ul>
    {/if}
  {:else if open}
    <ul>
      {#each findings.slice(0, shown) as finding, i (i)}
        <FindingRow group={{ ...group, title: finding.title, findings: [finding], effects: effects.filter((one) => causesOf(one).includes(finding)) }} {own} />
      {/each}
    </ul>
    {#if findings.length > shown}<Button look="quiet" onclick={() => (shown += pageSize)}>{t.more(findings.length - shown)}</Button>{/if}
  {/if}
</li>

<style>
  li:not(:first-child) {
    border-top: 1px solid var(--line);
  }
  .line {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 0 var(--space-3);
    padding: 7px 0;
  }
  .level {
    padding: 7px;
    border-radius: 50%;
    background: var(--tone-soft);
    color: var(--tone);
  }
  .text {
    flex: 1 1 120px;
    min-width: 0;
    line-height: 1.35;
    overflow-wrap: anywhere;
  }
  strong {
    font-weight: 600;
  }
  .text p {
    font-size: var(--type-small);
  }
  .text p:not(:has(a)) {
    display: -webkit-box;
    -webkit-box-orient: vertical;
    -webkit-line-clamp: 2;
    line-clamp: 2;
    overflow: hidden;
  }
  .text p:has(a)::first-letter {
    text-transform: uppercase;
  }
  .below:has(p) {
    margin: -4px 0 7px calc(30px + var(--space-3));
  }
  .buttons {
    display: flex;
    gap: 2px;
    margin-left: auto;
  }
  .details {
    display: grid;
    gap: var(--space-2);
    margin-bottom: var(--space-2);
    padding: var(--space-3);
    border-radius: var(--radius);
    background: var(--sunk);
    overflow-wrap: anywhere;
  }
  ul {
    margin: 0 0 var(--space-2) 14px;
    padding-left: var(--space-3);
    border-left: 2px solid var(--line);
  }
</style>
