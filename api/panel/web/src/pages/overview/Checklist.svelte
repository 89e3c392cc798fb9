<script lang="ts">
  import { useAttention } from '$/health/attention.svelte'
  import { readable, topicOf } from '$/health/finding'
  import { follow } from '$/live/store.svelte'
  import SetUpHA from '$/pages/nodes/SetUpHA.svelte'
  import Button from '$/parts/Button.svelte'
  import Remedy from '$/parts/Remedy.svelte'
  import { refusal } from '$/session/can.svelte'
  import texts from '$/texts/en/health'
  import { stepsOf } from './checklist'

  const t = texts.checklist
  const attention = useAttention()
  const vms = follow('vm')
  const all = $derived(stepsOf(attention.missing, vms.loaded && !vms.problem && !vms.items.length, topicOf))
  const steps = $derived(all.filter(({ code }) => !attention.skipped.includes(code)))
</script>

{#if steps.length}
  <h3 class="soft">{t.title}</h3>
  <ol>
    {#each steps as { code, title, reason, more, condition, page }, at (code)}
      <li>
        <div>
          <strong>{title}</strong>
          <p class="soft">{readable(reason)} {more ? texts.others(more) : ''}</p>
        </div>
        <span>
          {#if page}
            <Button look={at ? undefined : 'primary'} href={page.href} reason={refusal('create', page.kind)}>{page.action}</Button>
          {:else if code === 'ha_not_set_up'}
            <SetUpHA />
          {:else if condition}
            <Remedy {condition}><Button href="/cluster/settings">{t.openSettings}</Button></Remedy>
          {/if}
          {#if condition}
            <Button look="quiet" icon="close" label={t.skip(title)} onclick={() => (attention.skipped = [...attention.skipped, code])} />
          {:else}
            <Button look="quiet" icon="upload" label={t.importVM} href="/import" reason={refusal('create', 'vm')} />
          {/if}
        </span>
      </li>
    {/each}
  </ol>
{/if}
{#if steps.length < all.length}
  <Button look="quiet" onclick={() => (attention.skipped = [])}>{t.showSkipped(all.length - steps.length)}</Button>
{/if}

<style>
  h3 {
    margin: var(--space-4) 0 var(--space-1);
    font-size: var(--type-small);
    font-weight: 500;
  }
  li {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: var(--space-2);
    padding: var(--space-2) 0;
    border-top: 1px solid var(--line);
  }
  div {
    flex: 1 1 180px;
  }
  ol {
    margin: 0;
    padding: 0;
    list-style: none;
  }
  span {
    display: flex;
    gap: 2px;
    margin-left: auto;
  }
  p::first-letter {
    text-transform: uppercase;
  }
  strong {
    font-weight: 600;
  }
  p {
    font-size: var(--type-small);
    overflow-wrap: anywhere;
  }
</style>
