import assert from 'node:assert/strict'
import { existsSync, readFileSync } from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { test } from 'node:test'

const root = resolve(import.meta.dirname, '..')
const IMPORTED = /(?<!['"-])(?:from|import\(|import)\s*['"]([^'"]+)['"]/g

interface PackageFile {
  exports: Record<string, string | { types: string }>
  dependencies: Record<string, string>
}

test("the package's type declarations import only installed dependencies", () => {
  const { exports, dependencies } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as PackageFile
  const wrong: string[] = []
  const found = new Set(
    Object.values(exports).flatMap((entry) => (typeof entry === 'string' ? [] : [join(root, entry.types)])),
  )
  // Iterating a Set also visits items added during the loop.
  for (const file of found) {
    assert.ok(existsSync(file), `${file} is missing: npm run build`)
    for (const [, name = ''] of readFileSync(file, 'utf8').matchAll(IMPORTED)) {
      if (name.startsWith('.')) found.add(resolve(dirname(file), name.replace(/\.[jt]s$/, '.d.ts')))
      else if (!name.startsWith('node:') && !Object.hasOwn(dependencies, name)) {
        wrong.push(`${relative(root, file)} imports ${name}`)
      }
    }
  }
  assert.deepEqual(wrong, [])
})
