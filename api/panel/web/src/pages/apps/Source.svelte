<script lang="ts">
  let { title, text }: { title: string; text?: string } = $props()
</script>

{#if text}<details><summary class="soft">{title}</summary><pre>{text}</pre></details>{/if}

<style>
  summary {
    line-height: 24px;
    cursor: pointer;
  }
  pre {
    margin-top: var(--space-2);
    white-space: pre-wrap;
    overflow-wrap: anywhere;
  }
</style>
