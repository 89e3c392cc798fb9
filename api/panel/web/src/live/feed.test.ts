import { afterEach, expect, it, vi } from 'vitest'
import { Feed, type Word } from './feed'

vi.hoisted(() => vi.stubGlobal('location', { origin: 'https://node1' }))

/** serve answers every stream: each begins at its index, or at now, and stays open. It gives what was asked for. */
function serve(now: number): { asked: URLSearchParams[]; write: (text: string) => void } {
  const asked: URLSearchParams[] = []
  let write = (_: string): void => {}
  vi.stubGlobal('document', { hidden: false })
  vi.stubGlobal('addEventListener', () => {})
  vi.stubGlobal('removeEventListener', () => {})
  vi.stubGlobal('fetch', async (path: string) => {
    const query = new URLSearchParams(path.split('?')[1])
    asked.push(query)
    const body = new ReadableStream<Uint8Array>({
      start(controller) {
        write = (text) => controller.enqueue(new TextEncoder().encode(text))
        write(`: beat\nid: ${query.get('index') ?? now}\n\n`)
      },
    })
    return new Response(body)
  })
  return { asked, write: (text) => write(text) }
}

afterEach(() => vi.unstubAllGlobals())

const course = (words: Word[]) => words.flatMap((word) => (word.say === 'course' && word.course.open ? [word.course] : [])).at(-1)

it('brings what all tabs want, and begins where the last of them has heard everything', async () => {
  const { asked, write } = serve(90)
  const words: Word[] = []
  const feed = new Feed(70, (word) => words.push(structuredClone(word)))
  feed.want('a', { kinds: ['node'], figures: [], index: 70 })
  await vi.waitFor(() => expect(course(words)).toMatchObject({ index: 70, fresh: false, kinds: ['node'] }))
  write('id: 71\nevent: change\ndata: {"index":71}\n\n')
  await vi.waitFor(() => expect(words.at(-1)).toMatchObject({ say: 'message', after: 70, message: { id: '71' } }))

  feed.want('b', { kinds: ['vm'], figures: ['/v1/stats/nodes'], index: 65 })
  await vi.waitFor(() => expect(course(words)).toMatchObject({ index: 65, fresh: false, kinds: ['node', 'vm'], figures: ['/v1/stats/nodes'] }))
  expect(asked.map(String)).toEqual(['kind=node&index=70', 'kind=node&kind=vm&figures=%2Fv1%2Fstats%2Fnodes&index=65'])

  feed.want('c', { kinds: ['vm'], figures: [], index: 0 }) // has nothing yet, and is told where the stream is
  expect(words.at(-1)).toMatchObject({ say: 'course', course: { index: 65, open: true, fresh: false } })
  expect(asked).toHaveLength(2)
  feed.end()
})

it('asks for all kinds once more are wanted than the API accepts in a filter', async () => {
  const { asked } = serve(90)
  const feed = new Feed(0, () => {})
  for (const length of [32, 33]) {
    feed.want('a', { kinds: Array.from({ length }, (_, i) => `kind${i}`), figures: [], index: 0 })
    await vi.waitFor(() => expect(asked).toHaveLength(length - 31))
  }
  expect(asked.map((query) => query.getAll('kind').length)).toEqual([32, 0])
  feed.end()
})

it('tells all tabs to read everything again where the stream cannot go on', async () => {
  serve(90)
  const words: Word[] = []
  const feed = new Feed(0, (word) => words.push(structuredClone(word)))
  feed.want('a', { kinds: ['node'], figures: [], index: 0 })
  await vi.waitFor(() => expect(course(words)).toMatchObject({ index: 90, fresh: true }))
  feed.end()
})

it('tells nobody what the API says to somebody else', async () => {
  const { write } = serve(90)
  const words: Word[] = []
  const feed = new Feed(
    70,
    (word) => words.push(structuredClone(word)),
    async () => false, // the cookie is another user's by now
  )
  feed.want('a', { kinds: ['node'], figures: [], index: 70 })
  await vi.waitFor(() => expect(words).toContainEqual({ say: 'lost' }))
  write('id: 71\nevent: change\ndata: {"index":71}\n\n')
  await new Promise((resolve) => setImmediate(resolve))
  expect(course(words)).toBeUndefined()
  expect(words.filter(({ say }) => say === 'message')).toEqual([])
  feed.end()
})
