<script lang="ts">
  import { toast } from '$/act/act.svelte'
  import { type Objects, problemOf } from '$/api/client'
  import { live } from '$/live/store.svelte'
  import { unresolved } from '$/live/tasks'
  import { hrefOf } from '$/pages/registry'
  import Menu from '$/parts/Menu.svelte'
  import State from '$/parts/State.svelte'
  import Time from '$/parts/Time.svelte'
  import type { Tone } from '$/parts/tone'
  import t from '$/texts/en/panel'
  import { notices } from './notices.svelte'

  const tones: Record<string, Tone> = { info: 'good', warning: 'warn', error: 'bad' }
  const tasks = live.list('task', unresolved)
  const running = $derived(tasks.items.filter((task) => task.state === 'running' || task.state === 'pending').length)

  $effect(() => notices.watch())

  // They count as read once somebody has closed the list.
  function looked(): () => void {
    return () => void notices.read().catch((cause: unknown) => toast(problemOf(cause).message, { bad: true }))
  }

  function hrefTo({ kind, object = '', task }: Objects['Notice']): string | undefined {
    if (task) return hrefOf('task', task)
    const [name = '', tenant] = object.split('/').reverse()
    return name ? hrefOf(kind, name, tenant) : undefined
  }
</script>

<span class="bell">
  <Menu label={notices.unread ? t.unread(notices.unread) : t.notifications} icon="bell" end>
    {#snippet children(close)}
      <div class="notes" {@attach looked}>
        {#if running}<a class="item" href="/tasks" onclick={close}><State tone="busy" text={t.runningTasks(running)} /></a>{/if}
        {#each notices.items as notice, i (i)}
          <a class={['note', { unread: notice.unread }]} href={hrefTo(notice)} onclick={close}>
            <State tone={tones[notice.level] ?? 'idle'} text="" />
            <span>{notice.text}{#if notice.next}<small class="soft">{notice.next}</small>{/if}<small class="soft"><Time at={notice.time} /></small></span>
          </a>
        {:else}
          <div class="heading">{t.notificationsNone}</div>
        {/each}
      </div>
    {/snippet}
  </Menu>
  {#if notices.unread || running}<i class={{ unread: notices.unread }}></i>{/if}
</span>

<style>
  .bell {
    position: relative;
  }
  i {
    position: absolute;
    top: 6px;
    right: 6px;
    width: 7px;
    height: 7px;
    border-radius: 50%;
    background: var(--busy);
    pointer-events: none;
  }
  i.unread {
    background: var(--bad);
  }
  .notes {
    width: min(348px, calc(100vw - 72px));
  }
  .note {
    display: grid;
    grid-template-columns: auto 1fr;
    align-items: start;
    gap: 10px;
    padding: 8px 10px;
    border-radius: var(--radius);
    color: var(--text);
    overflow-wrap: anywhere;
  }
  .note > :global(.state) {
    height: 1.5em; /* the dot stands beside the first line */
  }
  .note:hover {
    background: var(--hover);
    text-decoration: none;
  }
  .note.unread {
    font-weight: 500;
  }
  small {
    display: block;
    font-size: var(--type-small);
    font-weight: 400;
  }
</style>
