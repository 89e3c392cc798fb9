import type { Listed, Manual } from './guides'

/** The manual that this node serves. A binary from outside the Debian package has none, and the panel then shows no link to it. */
class Served {
  current = $state.raw<Manual>()
  missing = $state(false)
  private asked = false

  /** load reads the list of pages, unless an earlier call has. */
  async load(): Promise<void> {
    if (this.asked) return
    this.asked = true
    try {
      const answer = await fetch('/manual/contents.json')
      if (!answer.ok) throw new Error(answer.statusText)
      const pages = (await answer.json()) as Listed[]
      this.missing = !pages.length
      if (pages.length) this.current = new (await import('./guides')).Manual(pages)
    } catch {
      this.asked = false // the panel works without the links, and asks again when its connection changes
    }
  }
}

export const manual = new Served()
