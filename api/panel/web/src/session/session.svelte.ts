import { type Objects, Problem, api, credentials, data, problemOf } from '../api/client'
import { toast } from '../act/act.svelte'
import { live } from '../live/store.svelte'
import { settings } from '../settings.svelte'
import t from '../texts/en/panel'
import { arrived, drop } from './passage'

export type Identity = Objects['Identity']

/** Set while the browser may hold a session, to whose it is and how far that has come; its secret no script can read. */
const been = 'debvisor.session'
const gone = 'away'

/** idOf names who is signed in, and in which session. */
const idOf = (who: Identity | undefined): string => (who ? [who.principal, who.session, who.key].join(' ') : '')

/** What somebody has to do before anything else. */
export type Step = 'starting' | 'sign-in' | 'password' | 'enrol' | 'in' | 'unreachable'

/** Who uses the panel, and how far they have come. */
class Session {
  step = $state<Step>('starting')
  who = $state.raw<Identity | undefined>()
  problem = $state.raw<Problem | undefined>()
  /** The panel was in use when the session ended. */
  ended = $state(false)
  private asking = false
  private shown = '' // principal whose things this page has had
  private mark = '' // what the tabs are told of that
  private watcher = (): void => {}

  /** name is what people call the caller. */
  get name(): string {
    return (this.who?.principal ?? '').replace(/^(user|key):/, '')
  }

  get admin(): boolean {
    return !!this.who?.roles?.includes('admin') && !this.who.tenants?.length
  }

  /** tenants are those in which the caller's roles count; none: everywhere. */
  get tenants(): string[] {
    return this.who?.tenants ?? []
  }

  /** tenant is where the caller makes something new: that of the switch, or one's own. */
  get tenant(): string {
    const { tenants } = this
    return settings.tenant && (!tenants.length || tenants.includes(settings.tenant)) ? settings.tenant : (tenants[0] ?? 'default')
  }

  /** before tells whether this browser may hold a session. */
  get before(): boolean {
    return !!localStorage.getItem(been)
  }

  /** begin finds out how far the caller has come. Who never signed in here is not asked about. */
  async begin(): Promise<void> {
    this.watch()
    const came = arrived()
    if (came || this.before) await this.check()
    else this.step = 'sign-in'
    if (came && this.step === 'in') toast(t.arrived(location.host))
  }

  /** watch has this tab find out who is in, and how far, when that changes in another. */
  private watch(): void {
    addEventListener('storage', (event) => {
      if (event.key === been && event.newValue && event.newValue !== gone && event.newValue !== this.mark) void this.check()
    })
  }

  /** away is called when the browser leaves for a provider, and comes back signed in. */
  away(): void {
    localStorage.setItem(been, gone)
  }

  /** same tells whether the cookie still is that of who is shown here. */
  async same(): Promise<boolean> {
    return idOf(await data(api.GET('/v1/session'))) === idOf(this.who)
  }

  /** check asks the API who the browser's cookie belongs to. */
  async check(): Promise<void> {
    try {
      this.take(await data(api.GET('/v1/session')))
    } catch (cause) {
      const problem = problemOf(cause)
      if (problem.status === 401) this.leave()
      else if (this.step !== 'in' && problem.status === 503) this.step = 'sign-in' // that page explains a lost quorum
      else if (this.step !== 'in') {
        this.problem = problem
        this.step = 'unreachable'
      }
    }
  }

  /** onChange calls whenever the API has said anew who the caller is. */
  onChange(watcher: () => void): void {
    this.watcher = watcher
  }

  private take(who: Identity): void {
    const step = who.first ? 'password' : who.enrol ? 'enrol' : 'in'
    this.mark = `${step} ${idOf(who)}`
    localStorage.setItem(been, this.mark)
    if (this.shown && this.shown !== who.principal) return location.reload() // nothing of whoever was here before stays
    this.shown = who.principal
    this.who = who
    this.watcher()
    this.problem = undefined
    credentials.csrf = who.csrf ?? ''
    this.step = step
    if (this.step === 'in') {
      this.ended = false
      live.start(idOf(who))
    }
  }

  async signIn(user: string, password: string, code: string, ldap = ''): Promise<void> {
    await api.POST('/v1/sessions', { body: { user, password, code: code || undefined, ldap: ldap || undefined, cookie: true } })
    await this.check()
  }

  /** signInWithKey has the node keep the key in a cookie that no script can read. */
  async signInWithKey(key: string): Promise<void> {
    await api.POST('/v1/session', { headers: { Authorization: `Bearer ${key.trim()}` } })
    await this.check()
  }

  async signOut(): Promise<void> {
    try {
      await api.DELETE('/v1/session')
    } finally {
      this.leave() // what was shown goes, whether or not a node answers
    }
  }

  /** lost is called when the API does not know the caller any more. */
  lost(): void {
    if (this.step !== 'in' || this.asking) return
    // Streams end as well when the session goes on with other rights, as after a change of the second factor.
    this.asking = true
    void this.check().finally(() => {
      this.asking = false
      if (this.step === 'sign-in') this.ended = true
    })
  }

  private leave(): void {
    live.end()
    drop()
    localStorage.removeItem(been)
    this.mark = ''
    credentials.csrf = ''
    this.who = undefined
    this.step = 'sign-in'
  }
}

export const session = new Session()
credentials.lost = () => session.lost()
live.same = () => session.same()
