<script lang="ts">
  import LossDialog from '$/act/LossDialog.svelte'
  import { acting } from '$/act/act.svelte'
  import Toasts from '$/act/Toasts.svelte'
  import { find } from '$/pages/registry'
  import { route } from '$/route.svelte'
  import { session } from '$/session/session.svelte'
  import Frame from './Frame.svelte'

  // Whoever was signed in here most likely still is: the page comes while that is asked.
  if (session.before) void find(route.path)?.page.load().catch(() => {}) // which the frame does again, and tells
  void session.begin()

  // What stands there until it is known who looks.
  $effect(() => {
    if (session.step !== 'starting') document.getElementById('starting')?.remove()
  })
</script>

{#if session.step === 'in'}
  <Frame />
{:else if session.step !== 'starting'}
  {#await import('$/session/Entrance.svelte') then { default: Entrance }}<Entrance />{/await}
{/if}
<LossDialog />
{#if acting.act}
  {#await import('$/act/ActDialog.svelte') then { default: ActDialog }}
    {#key acting.act}{#if acting.act}<ActDialog act={acting.act} />{/if}{/key}
  {/await}
{/if}
<Toasts />
