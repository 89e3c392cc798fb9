<script lang="ts">
  import type { Tone } from '$/parts/tone'

  interface Props {
    label: string
    href: string
    share?: number // from 0 to 1; undefined: not known yet, or nothing to measure
    text: string
    note?: string
    tone?: Tone // default: by how full it is
  }
  let { label, href, share, text, note = '', tone }: Props = $props()

  const percent = $derived(Math.round(100 * Math.min(1, share ?? 0)))
  const fullness = $derived(percent > 95 ? 'bad' : percent > 80 ? 'warn' : 'busy')
</script>

<a {href} data-tone={tone ?? fullness}>
  <div class="ring" role={share === undefined ? 'img' : 'meter'} aria-label={label} aria-valuenow={share && percent}>
    <svg viewBox="0 0 36 36" aria-hidden="true">
      <circle cx="18" cy="18" r="16" class={{ empty: share === 0 && tone }} />
      {#if percent}<circle class="used" cx="18" cy="18" r="16" pathLength="100" stroke-dasharray="{percent} 100" />{/if}
    </svg>
    <span class="number">{share === undefined ? '–' : `${percent}%`}</span>
  </div>
  <div class="words">
    <h2>{label}</h2>
    <p class="number">{text}</p>
    <p class="soft number">{note}</p>
  </div>
</a>

<style>
  a {
    display: flex;
    align-items: center;
    gap: var(--space-3);
    padding: var(--space-4) var(--space-3);
    border: 1px solid var(--line);
    border-radius: var(--radius-large);
    background: var(--surface);
    color: var(--text);
  }
  a:hover {
    border-color: var(--accent);
    text-decoration: none;
  }
  .ring {
    display: grid;
    flex: none;
    place-items: center;
    width: 72px;
    font-size: var(--type-large);
    font-weight: 600;
  }
  .ring > * {
    grid-area: 1 / 1;
  }
  svg {
    rotate: -90deg;
  }
  circle {
    fill: none;
    stroke: var(--line);
    stroke-width: 3.6;
  }
  .empty {
    stroke: var(--tone-soft);
  }
  .used {
    stroke: var(--tone);
    stroke-linecap: round;
    transition: stroke-dasharray 400ms;
  }
  [data-tone='warn'] .used {
    stroke: var(--warn-fill);
  }
  .words {
    min-width: 0;
  }
  p {
    min-height: 1lh;
    font-size: var(--type-small);
  }
  @media (max-width: 1400px) {
    a {
      flex-direction: column;
      gap: var(--space-1);
      padding: var(--space-3) var(--space-2);
      text-align: center;
    }
  }
</style>
