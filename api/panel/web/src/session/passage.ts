import { type Objects, api, data } from '../api/client'

// How the page goes on at another node when its own is gone: it keeps a passage to
// each of the others, which stands for the session that no script can read.
export type Passage = Objects['Passage']

const goodFor = 9 * 60_000 // ms; the node says ten minutes
const renewEvery = 4 * 60_000
const seekEvery = 3_000
const answerWithin = 3_000
const sign = '#arrived'

let passages: Passage[] = []
let since = 0

async function renew(): Promise<void> {
  try {
    passages = (await data(api.POST('/v1/session/passages'))).items ?? []
    since = Date.now()
  } catch {
    // Those before are good for a while.
  }
}

/** keep has passages ready until the function that it returns is called. */
export function keep(): () => void {
  if (Date.now() - since > renewEvery) void renew()
  const timer = setInterval(() => void renew(), renewEvery)
  return () => clearInterval(timer)
}

/** drop forgets them, when somebody signs out. */
export function drop(): void {
  passages = []
  since = 0
}

/** serves reports whether a node is there, and hears from the others. */
export async function serves(origin: string): Promise<boolean> {
  try {
    return (await fetch(`${origin}/health/ready`, { signal: AbortSignal.timeout(answerWithin) })).ok
  } catch {
    return false
  }
}

/** filling: what somebody has typed into a form would be lost; they go when they want to. */
export const filling = () => !!document.querySelector('[data-draft], dialog[open]')

/** seek looks for a node that serves while this one does not, and goes there. */
export function seek(): () => void {
  let timer: ReturnType<typeof setTimeout>
  let over = false
  const look = async () => {
    if (!filling() && !(await serves(location.origin))) {
      const order = passages.map((one) => ({ one, place: Math.random() })).sort((a, b) => a.place - b.place) // not all pages of a node to the same one
      for (const { one } of order) if (!over && (await serves(one.origin)) && !over && go(one.origin)) return
    }
    if (!over) timer = setTimeout(() => void look(), seekEvery)
  }
  timer = setTimeout(() => void look(), seekEvery)
  return () => {
    over = true
    clearTimeout(timer)
  }
}

/** go opens this page at another node, signed in; false: there is no passage to it. */
export function go(origin: string): boolean {
  const passage = passages.find((one) => one.origin === origin)
  if (!passage || Date.now() - since > goodFor) return false
  const referrer = document.createElement('meta') // the node wants to know that a page of the cluster sends the form
  referrer.name = 'referrer'
  referrer.content = 'strict-origin'
  document.head.append(referrer)
  const form = document.createElement('form')
  form.method = 'post'
  form.action = `${origin}/v1/session/arrival`
  for (const [name, value] of Object.entries({ token: passage.token, path: location.pathname + location.search })) {
    const input = document.createElement('input')
    input.type = 'hidden'
    input.name = name
    input.value = value
    form.append(input)
  }
  document.body.append(form)
  form.submit()
  drop()
  return true
}

/** arrived reports, once, whether the browser came here from another node. */
export function arrived(): boolean {
  if (location.hash !== sign) return false
  history.replaceState(history.state, '', location.pathname + location.search)
  return true
}
