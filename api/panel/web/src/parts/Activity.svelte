<script lang="ts">
  import Diagnosis from '$/pages/runbooks/Diagnosis.svelte'
  import t from '$/texts/en/parts'
  import Card from './Card.svelte'
  import History from './History.svelte'
  import Why from './Why.svelte'

  interface Props {
    kind: string
    name: string
    tenant?: string
    why: boolean
    diagnosis: boolean
    history: boolean
    fixed?: boolean // the changes cannot be reverted
  }
  // Why an object is in its state, beside the changes that led there.
  let { kind, name, tenant, why, diagnosis, history, fixed }: Props = $props()
</script>

<div class="columns">
  {#if why || diagnosis}
    <div>
      {#if why}<Card title={t.why.title}><Why {kind} {name} {tenant} /></Card>{/if}
      {#if diagnosis}<Diagnosis {kind} {name} {tenant} />{/if}
    </div>
  {/if}
  {#if history}<Card title={t.history.changes}><History {kind} {name} {tenant} {fixed} /></Card>{/if}
</div>

<style>
  div {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    align-items: start;
    gap: var(--space-4);
  }
  .columns {
    grid-template-columns: repeat(auto-fit, minmax(min(100%, 440px), 1fr));
  }
</style>
