import { svelte } from '@sveltejs/vite-plugin-svelte'
import { mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { fileURLToPath } from 'node:url'
import { gzipSync } from 'node:zlib'
import type { Plugin } from 'vite'
import { defineConfig } from 'vitest/config'

const here = dirname(fileURLToPath(import.meta.url))
const built = join(here, '../../../build/panel')
const embedded = join(here, '../dist')

// The binary embeds compressed files only: nearly every browser takes them as
// they are, and the server unpacks them for the others.
function embed(): Plugin {
  return {
    name: 'embed',
    apply: 'build',
    closeBundle() {
      const fresh = join(embedded, '.fresh')
      rmSync(fresh, { recursive: true, force: true })
      for (const entry of readdirSync(built, { recursive: true, withFileTypes: true })) {
        if (!entry.isFile()) continue
        const from = join(entry.parentPath, entry.name)
        const to = join(fresh, `${relative(built, from)}.gz`)
        mkdirSync(dirname(to), { recursive: true })
        writeFileSync(to, gzipSync(readFileSync(from), { level: 9 }))
      }
      for (const name of readdirSync(embedded)) {
        if (name !== 'README' && name !== '.fresh') rmSync(join(embedded, name), { recursive: true })
      }
      // The page comes last: it names the others, and make compares its age.
      for (const name of readdirSync(fresh).sort((a, b) => Number(a === 'index.html.gz') - Number(b === 'index.html.gz'))) {
        renameSync(join(fresh, name), join(embedded, name))
      }
      rmSync(fresh, { recursive: true })
    },
  }
}

type Modules = { getModuleInfo(id: string): { importedIds: readonly string[] } | null }

// firstOf tells what the page needs at once: all that these import, and not what they
// ask for later.
function firstOf(...start: string[]): (id: string, modules: Modules) => boolean {
  let first: Set<string> | undefined
  return (id, modules) => {
    if (!first) {
      first = new Set(start)
      for (const one of first) for (const needed of modules.getModuleInfo(one)?.importedIds ?? []) first.add(needed)
    }
    return first.has(id)
  }
}
// Signing in takes a field, and none of the other parts.
const isFirst = firstOf(join(here, 'src/main.ts'), join(here, 'src/parts/Field.svelte'))

// A cluster to develop against: DEBVISOR_ADDR, as `debvisor dev` writes it.
const node = process.env.DEBVISOR_ADDR?.split(',')[0]

export default defineConfig({
  plugins: [svelte(), embed()],
  resolve: { alias: { $: join(here, 'src') } },
  build: {
    outDir: built,
    emptyOutDir: true,
    target: 'es2022',
    assetsInlineLimit: 0, // the policy allows no data in place of files
    modulePreload: { polyfill: false },
    reportCompressedSize: false,
    chunkSizeWarningLimit: 1024,
    rolldownOptions: {
      output: {
        // Few files: nodes answer strangers only so many requests at a time.
        codeSplitting: {
          groups: [
            { debugName: 'panel', name: (id, modules) => (isFirst(id, modules) ? 'panel' : null), priority: 2 },
            { name: 'parts', test: /src\/(act|parts|live)\//, minShareCount: 3, priority: 1 },
          ],
        },
      },
    },
  },
  server: node ? { proxy: { '^/(v1|ofrep|manual/)': { target: `https://${node}`, secure: false, changeOrigin: true, ws: true, headers: { origin: `https://${node}` } } } } : {},
  test: { include: ['src/**/*.test.ts'], environment: 'node' },
})
