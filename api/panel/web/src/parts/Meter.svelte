<script lang="ts">
  interface Props {
    label: string
    used: number
    whole: number
    text: string
    bare?: boolean // the bar alone, as in a table
    calm?: boolean // being full is no worry, as of progress
  }
  let { label, used, whole, text, bare = false, calm = false }: Props = $props()
  const share = $derived(whole > 0 ? Math.min(1, used / whole) : 0)
</script>

<div class="meter">
  {#if !bare}<div class="words"><span>{label}</span><span class="number soft">{text}</span></div>{/if}
  <div class="track" role="meter" title={bare ? text : undefined} aria-label={label} aria-valuemin="0" aria-valuemax="100" aria-valuenow={Math.round(share * 100)} aria-valuetext={text}>
    <div class={['bar', { warn: !calm && share > 0.8, bad: !calm && share > 0.95 }]} style:width="{share * 100}%"></div>
  </div>
</div>

<style>
  .meter {
    min-width: 0;
  }
  .words {
    display: flex;
    justify-content: space-between;
    gap: var(--space-3);
    margin-bottom: 6px;
  }
  .track {
    height: 6px;
    border-radius: 3px;
    background: var(--sunk);
    box-shadow: inset 0 0 0 1px var(--line);
    overflow: hidden;
  }
  .bar {
    height: 100%;
    border-radius: 3px;
    background: var(--accent);
    transition: width 300ms;
  }
  .warn {
    background: var(--warn-fill);
  }
  .bad {
    background: var(--bad);
  }
</style>
