import { posix } from 'node:path'
import { expect, it } from 'vitest'

// Components may nest each other, so only scripts count. A dynamic import is no part of a cycle.
const sources = import.meta.glob<string>(['/src/**/*.ts', '!**/*.d.ts', '!**/*.test.ts'], { query: '?raw', import: 'default', eager: true })

function importsOf(file: string): string[] {
  const names = [...(sources[file] ?? '').matchAll(/^(?:import|export) [^'()=]*from '([.$][^']*)'/gm)].map(([, name = '']) => name)
  return names.map((name) => `${name.startsWith('$') ? `/src${name.slice(1)}` : posix.join(file, '..', name)}.ts`)
}

it('has no cycle of imports, not even of types', () => {
  const cycles: string[] = []
  const done = new Set<string>()
  function visit(file: string, path: string[]): void {
    if (path.includes(file)) cycles.push([...path.slice(path.indexOf(file)), file].join(' → '))
    else if (!done.has(file)) for (const next of importsOf(file)) visit(next, [...path, file])
    done.add(file)
  }
  for (const file of Object.keys(sources)) visit(file, [])
  expect(importsOf('/src/api/client.ts')).toContain('/src/api/region.ts')
  expect(cycles).toEqual([])
})
