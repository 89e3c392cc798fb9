<script lang="ts">
  let { text }: { text: string } = $props()
</script>

<p>{text}</p>

<style>
  p {
    overflow-wrap: anywhere;
    white-space: pre-wrap;
  }
</style>
