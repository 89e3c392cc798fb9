<script lang="ts">
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Dialog from '$/parts/Dialog.svelte'
  import Facts from '$/parts/Facts.svelte'
  import FormDialog from '$/parts/FormDialog.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import ShownOnce from '$/parts/ShownOnce.svelte'
  import State from '$/parts/State.svelte'
  import Time from '$/parts/Time.svelte'
  import Enrol from '$/session/Enrol.svelte'
  import { session } from '$/session/session.svelte'
  import { type Settings, settings } from '$/settings.svelte'
  import t from '$/texts/en/account'
  import panel from '$/texts/en/panel'
  import { where } from '../access'
  import SessionLines from '../sessions/SessionLines.svelte'
  import { changePassword, codeInput, newCodes, offInputs, passwordInputs, turnOff } from './account'

  const sessions = follow('session')
  const factors = follow('factor')
  const who = $derived(session.who)
  const person = $derived(!who?.key)
  const own = $derived(sessions.items.filter(({ user }) => user === session.name))

  // Who may not look at factors learns it from the session, which took a code where one is on.
  let turned = $state<boolean | undefined>()
  const on = $derived(turned ?? (factors.problem ? !!who?.second_factor : !!factors.get(session.name)?.confirmed))

  let open = $state<'' | 'password' | 'enrol' | 'codes' | 'off'>('')
  let codes = $state('')
  const close = (): void => void (open = '')

  function enrolled(): void {
    turned = true
    close()
    void session.check()
  }
</script>

{#snippet ends()}<Time at={who?.expires} />{/snippet}

<Page title={t.title}>
  <div class="grid">
    <Card title={t.who}>
      <Facts
        facts={[
          { name: person ? t.name : t.key, value: session.name },
          { name: t.owner, value: who?.owner, hidden: !who?.owner },
          { name: t.roles, value: who?.roles?.join(', ') },
          { name: t.where, value: where(who?.tenants) },
          { name: person ? t.ends : t.keyEnds, show: ends, hidden: !who?.expires },
        ]}
      />
      {#if !person}<p class="soft below">{t.keyHint}</p>{/if}
    </Card>
    {#if person}
      <Card title={t.password}>
        <p class="soft">{who?.ldap ? t.passwordInDirectory(who.ldap) : t.passwordHint}</p>
        {#if !who?.ldap}<Button icon="key" onclick={() => (open = 'password')}>{t.change}</Button>{/if}
      </Card>
      <Card title={t.factor}>
        {#snippet more()}<State tone={on ? 'good' : 'idle'} text={on ? t.on : t.off} />{/snippet}
        <p class="soft">{t.factorHint}</p>
        {#if on}
          <Button icon="restart" onclick={() => (open = 'codes')}>{t.codes}</Button>
          <Button icon="close" onclick={() => (open = 'off')}>{t.turnOff}</Button>
        {:else}
          <Button look="primary" icon="policy" onclick={() => (open = 'enrol')}>{t.turnOn}</Button>
        {/if}
      </Card>
      <Card title={t.sessions}>
        {#if sessions.problem}<ProblemView problem={sessions.problem} retry={() => sessions.read()} />{/if}
        <SessionLines sessions={own} />
      </Card>
    {/if}
    <Card title={t.look}>
      <fieldset>
        <legend class="unseen">{t.look}</legend>
        {#each Object.entries(panel.themes) as [theme, title] (theme)}
          <label><input type="radio" name="look" value={theme} checked={settings.theme === theme} onchange={() => (settings.theme = theme as Settings['theme'])} />{title}</label>
        {/each}
      </fieldset>
    </Card>
  </div>
</Page>

{#if open === 'password'}<FormDialog title={t.change} inputs={passwordInputs} make={changePassword} {close} />{/if}
{#if open === 'codes'}<FormDialog title={t.codes} inputs={[codeInput]} make={(body) => newCodes(body, (made) => (codes = made))} {close} />{/if}
{#if open === 'off'}<FormDialog title={t.turnOff} inputs={offInputs} make={(body) => turnOff(body, () => (turned = false))} {close} />{/if}
{#if open === 'enrol'}<Dialog title={t.factor} {close} firm><div class="enrol"><Enrol done={enrolled} /></div></Dialog>{/if}
{#if codes}<ShownOnce title={t.codes} about={t.codesAbout} text={codes} close={() => (codes = '')} />{/if}

<style>
  .grid {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(100%, 380px), 1fr));
    gap: var(--space-4);
  }
  p {
    margin-bottom: var(--space-3);
  }
  .below {
    margin: var(--space-3) 0 0;
  }
  fieldset {
    display: flex;
    flex-wrap: wrap;
    gap: var(--space-2) var(--space-5);
    margin: 0;
    padding: 0;
    border: 0;
  }
  label {
    display: flex;
    gap: 6px;
    min-height: var(--control);
    align-items: center;
  }
  .enrol,
  .enrol > :global(form) {
    display: grid;
    justify-items: start;
    gap: var(--space-3);
  }
</style>
