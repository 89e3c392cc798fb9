import { Problem, problemOf, readProblem } from '../api/client'
import { inRegion } from '../api/region'
import t from '../texts/en/problems'
import { type Message, parser } from './stream'

const retryMin = 500
const retryMax = 15_000
const quorumRetryMax = 4_000 // somebody is waiting for the quorum to return
const shrinkAfter = 10_000 // ms that it goes on to bring what nobody wants any more
const kindsMax = 32 // in the filter of a stream
export const figuresMax = 8 // that a stream brings
export const silenceMax = 25_000 // of a stream that beats every 10 s

export type Link = 'connecting' | 'live' | 'reconnecting' | 'read-only' | 'offline'

/** Wants are what a tab has to hear of, and up to which index it has heard it; 0: it has nothing yet. */
export interface Wants {
  kinds: string[]
  figures: string[]
  index: number
}

/** Course is how the stream goes: what it brings, and up to which index it has. */
export interface Course extends Wants {
  link: Link
  /** It brings that now; otherwise it is being opened. */
  open: boolean
  /** What was before index is not brought any more: all has to be read again. */
  fresh: boolean
  /** Nobody looks at the tab that has the stream: browsers let it wait. */
  hidden: boolean
}

/** Word is what the tabs of a browser tell each other. */
export type Word =
  | { say: 'lead' } // a tab has the stream now: what does everybody want?
  | { say: 'want'; tab: string; wants: Wants | undefined } // nothing: it closes
  | { say: 'course'; course: Course }
  | { say: 'message'; after: number; message: Message } // after is the index before it
  | { say: 'lost' } // the API does not know the caller any more, or knows them as another

/** Feed is the one event stream of this browser: it brings what all tabs want, and tells them. */
export class Feed {
  private readonly wants = new Map<string, Wants>()
  private readonly course: Course
  private stop: AbortController | undefined
  private opening = false
  private shrinking: ReturnType<typeof setTimeout> | undefined
  private retry = retryMin

  /**
   * index is where a stream before this one came to an end; 0: there was none. same tells whether
   * the browser still is who the tabs show things to.
   */
  constructor(
    index: number,
    private readonly say: (word: Word) => void,
    private readonly same: () => Promise<boolean> = () => Promise.resolve(true),
  ) {
    this.course = { kinds: [], figures: [], index, link: 'connecting', open: false, fresh: false, hidden: false }
  }

  want(tab: string, wants: Wants | undefined): void {
    if (wants) this.wants.set(tab, wants)
    else this.wants.delete(tab)
    const { course } = this
    const behind = !!wants?.index && wants.index < course.index
    if (behind) course.index = wants.index // the others know what they have heard before
    const all = this.all()
    const more = all.kinds.some((kind) => !course.kinds.includes(kind)) || all.figures.some((path) => !course.figures.includes(path))
    if (more || behind) this.open()
    else if (all.kinds.length < course.kinds.length || all.figures.length < course.figures.length) this.shrinking ??= setTimeout(() => this.open(), shrinkAfter)
    if (wants) this.tell(false) // who is new wants to know
  }

  end(): void {
    this.stop?.abort()
    this.stop = undefined
    clearTimeout(this.shrinking)
  }

  private all(): { kinds: string[]; figures: string[] } {
    const wants = [...this.wants.values()]
    const union = (lists: string[][]): string[] => [...new Set(lists.flat())].sort()
    return { kinds: union(wants.map(({ kinds }) => kinds)), figures: union(wants.map(({ figures }) => figures)).slice(0, figuresMax) }
  }

  /** open opens the stream for what is wanted now, once for all that ask at the same time. */
  private open(): void {
    if (this.opening) return
    this.opening = true
    this.course.open = false
    queueMicrotask(() => {
      this.opening = false
      this.end()
      this.shrinking = undefined
      Object.assign(this.course, this.all())
      if (!this.course.kinds.length) return
      this.stop = new AbortController()
      void this.follow(this.stop)
    })
  }

  private tell(fresh: boolean): void {
    this.say({ say: 'course', course: { ...this.course, fresh, hidden: document.hidden } })
  }

  private async follow(stop: AbortController): Promise<void> {
    while (!stop.signal.aborted) {
      const over = new AbortController()
      const end = (): void => over.abort()
      stop.signal.addEventListener('abort', end)
      const problem = await this.connect(over).catch(problemOf)
      stop.signal.removeEventListener('abort', end)
      over.abort()
      if (stop.signal.aborted) return
      if (problem.code === 'unauthenticated') this.say({ say: 'lost' }) // which ends this, if it is so
      if (stop.signal.aborted) return
      // The journal ends above what was seen, or the caller sees other things now: all is read again.
      if (problem.code === 'gone' || problem.code === 'unauthenticated') this.course.index = 0
      this.course.open = false
      this.course.link = problem.status === 0 ? 'offline' : problem.code === 'unavailable' || problem.code === 'no_leader' ? 'read-only' : 'reconnecting'
      this.tell(false)
      const early = await event('online', this.retry * (0.75 + Math.random() / 2))
      this.retry = early ? retryMin : Math.min(this.retry * 2, this.course.link === 'read-only' ? quorumRetryMax : retryMax)
    }
  }

  /** connect reads the stream to its end and returns why it ended. */
  private async connect(over: AbortController): Promise<Problem> {
    const { course } = this
    const filter = course.kinds.length > kindsMax ? [] : course.kinds // without one, the stream has every kind that the caller may see
    const query = new URLSearchParams([...filter.map((kind) => ['kind', kind]), ...course.figures.map((path) => ['figures', path])])
    const fresh = !course.index
    if (!fresh) query.set('index', String(course.index))
    const silent = (why: 'silent' | 'offline'): Problem => new Problem({ message: t.ended, code: 'unknown', status: why === 'silent' ? 200 : 0 })
    const response = await heard(fetch(inRegion(`/v1/events?${query}`), { signal: over.signal, headers: { Accept: 'text/event-stream' } }))
    if (typeof response === 'string') return silent(response)
    if (!response.ok || !response.body) return readProblem(response)
    // Asked after the stream was opened: a cookie that was another's then is so now.
    if (!(await this.same())) return new Problem({ message: t.ended, code: 'unauthenticated', status: 401 })
    let ended = new Problem({ message: t.ended, code: 'unknown', status: 200 })
    let opened = false
    const feed = parser((message) => {
      if (over.signal.aborted) return
      if (message.event === 'problem') {
        ended = new Problem(JSON.parse(message.data))
        return
      }
      const after = course.index
      if (message.id) course.index = Number(message.id)
      if (opened) this.say({ say: 'message', after, message })
      else this.opened(fresh)
      opened = true
    })
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader()
    for (;;) {
      const chunk = await heard(reader.read())
      if (typeof chunk === 'string') {
        void reader.cancel().catch(() => {}) // which may wait for a network that is gone
        return silent(chunk)
      }
      if (chunk.done) return ended
      feed(chunk.value)
    }
  }

  /** opened is called with the first word of the stream, which says where it begins. */
  private opened(fresh: boolean): void {
    this.course.link = 'live'
    this.course.open = true
    this.retry = retryMin
    this.tell(fresh)
  }
}

/** event waits until the browser says something of its network, for so many ms at most, and reports whether it did. */
function event(name: 'online' | 'offline', within: number, over?: AbortSignal): Promise<boolean> {
  return new Promise((resolve) => {
    const end = (said: boolean) => () => {
      clearTimeout(timer)
      removeEventListener(name, yes)
      resolve(said)
    }
    const yes = end(true)
    const timer = setTimeout(end(false), within)
    addEventListener(name, yes)
    over?.addEventListener('abort', end(false))
  })
}

/** heard is what is read, unless nothing comes for long, or the network goes. */
async function heard<T>(read: Promise<T>): Promise<T | 'silent' | 'offline'> {
  const over = new AbortController()
  try {
    return await Promise.race([read, event('offline', silenceMax, over.signal).then((gone) => (gone ? 'offline' : 'silent'))])
  } finally {
    over.abort()
  }
}
