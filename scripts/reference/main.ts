/* npm run docs: regenerates the marked regions of the pages in docs/reference/, and the JSON Schema of p2p.yaml. */
import { execFileSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { cliRegions } from './cli.ts'
import { configurationRegions } from './configuration.ts'
import { errorRegions } from './errors.ts'
import { httpRegions } from './http.ts'
import { withRegions } from './markdown.ts'
import { projectJsonSchema } from './project-schema.ts'
import { manifestRegions, projectFileRegions } from './service-files.ts'
import { limitRegions } from './limits.ts'

const root = resolve(import.meta.dirname, '../..')

const PAGES = {
  'docs/reference/cli.md': cliRegions,
  'docs/reference/configuration.md': configurationRegions,
  'docs/reference/errors.md': errorRegions,
  'docs/reference/http.md': httpRegions,
  'docs/reference/limits.md': limitRegions,
  'docs/reference/manifest.md': manifestRegions,
  'docs/reference/project-file.md': projectFileRegions,
}
const SCHEMA_FILE = 'docs/reference/p2p.schema.json'

/** Returns the new text of each file that is out of date. @throws if a key, flag, route or error code has no description */
export async function staleFiles(): Promise<Map<string, string>> {
  const stale = new Map<string, string>()
  for (const [file, regionsOf] of Object.entries(PAGES)) {
    const written = readFileSync(join(root, file), 'utf8')
    const expected = withRegions(file, written, await regionsOf())
    if (written !== expected) stale.set(file, expected)
  }
  // The formatter decides the schema's layout, so only its content is compared.
  const schema = JSON.stringify(projectJsonSchema(), null, 2)
  const written: unknown = JSON.parse(readFileSync(join(root, SCHEMA_FILE), 'utf8'))
  if (JSON.stringify(written, null, 2) !== schema) stale.set(SCHEMA_FILE, schema)
  return stale
}

if (import.meta.main) {
  for (const [file, text] of await staleFiles()) {
    writeFileSync(join(root, file), text)
    console.error(`Updated ${file}`)
  }
  execFileSync(process.execPath, ['node_modules/@biomejs/biome/bin/biome', 'format', '--write', SCHEMA_FILE], {
    cwd: root,
  })
}
