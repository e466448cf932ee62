/* A feature is a folder of src/, the dashboard or the benchmarks. Its tests are in test/TIER/FEATURE/. */
import { readdirSync } from 'node:fs'
import { resolve } from 'node:path'

export const FEATURES: readonly string[] = readdirSync(resolve(import.meta.dirname, '../src'), { withFileTypes: true })
  .filter((entry) => entry.isDirectory())
  .map(({ name }) => name)
  .concat('bench', 'dashboard')
  .sort()

/** Folders that belong to a feature without having its name. */
const OTHER_FOLDERS = {
  'bin/': 'cli',
  'examples/gallery/': 'project-file',
  'examples/shop/': 'service',
  'scripts/package/': 'cli',
  'scripts/stand-ins/': 'builds',
  'services/': 'service',
  'templates/apps/': 'templates',
  'templates/install/': 'machines',
  'test/platforms/': 'platform',
}

/** Returns the feature of a source or test file. Docs and shared test support have none. */
export function featureOf(path: string): string | undefined {
  const other = Object.entries(OTHER_FOLDERS).find(([folder]) => path.startsWith(folder))
  const name = other?.[1] ?? /^(?:src\/|test\/[^/]+\/|(?=bench\/|dashboard\/))([^/]+)\//.exec(path)?.[1]
  return FEATURES.find((feature) => feature === name)
}
