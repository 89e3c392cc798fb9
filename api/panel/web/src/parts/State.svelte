<script lang="ts">
  import type { Tone } from './tone'

  // long: the text is a sentence, and goes on in the next line.
  let { tone, text, title, long = false }: { tone: Tone; text: string; title?: string; long?: boolean } = $props()
</script>

<span class={['state', tone, { long }]} {title}><i></i>{text}</span>

<style>
  .state {
    display: inline-flex;
    align-items: center;
    gap: 7px;
    white-space: nowrap;
  }
  .long {
    align-items: baseline;
    white-space: normal;
  }
  i {
    flex: none;
    width: 8px;
    height: 8px;
    border-radius: 50%;
    background: var(--idle);
  }
  .good i {
    background: var(--good);
  }
  .busy i {
    background: var(--busy);
    animation: pulse 1.4s ease-in-out infinite;
  }
  .warn i {
    border-radius: 2px;
    background: var(--warn-fill);
  }
  .bad i {
    border-radius: 2px;
    background: var(--bad);
  }
  .idle i {
    border: 1.5px solid var(--idle);
    background: none;
  }
  @keyframes pulse {
    50% {
      opacity: 0.35;
    }
  }
</style>
