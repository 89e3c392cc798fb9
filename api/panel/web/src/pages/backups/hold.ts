import type { Objects } from '../../api/client'

type Held = Partial<Objects['HeldCopies']>

/**
 * finishHold repeats a hold or a release until it has reached all copies: here, and in each region with recovery points.
 * It returns the regions in which that failed, with '' for this one.
 */
export async function finishHold(first: Held, request: (region: string) => Promise<Held>): Promise<string[]> {
  const failed: string[] = []
  for (const region of [...(first.more ? [''] : []), ...(first.regions ?? [])]) {
    try {
      let answer = await request(region)
      while (answer.more) answer = await request(region)
    } catch {
      failed.push(region)
    }
  }
  return failed
}
