/* Decides what a saved file means for a service of a project. */
import { basename, matchesGlob, relative, sep } from 'node:path'
import { DEVELOPMENT_CONFIG } from '../../bundles/index.ts'

/** These decide how a folder runs. */
const SETTINGS_FILES = ['manifest.json', 'package.json', 'Procfile', DEVELOPMENT_CONFIG]
/** Programs write logs, uploads and databases beside their code, and must not restart because of that. */
const SOURCE_FILE =
  /\.([cm]?[jt]sx?|json|ya?ml|toml|py|rb|ru|go|mod|php|java|kt|rs|exs?|cs|sh|html?|ejs|pug|hbs|njk|erb|jinja2?|j2|tmpl|gohtml|vue|svelte|graphql)$/
/** Directories at the top of a program's folder that hold packages, build caches or data. */
const NOT_SOURCE = new Set([
  'vendor',
  'env',
  'target',
  'coverage',
  'tmp',
  'log',
  'logs',
  'data',
  'storage',
  'uploads',
  'media',
  'instance',
])
const MIGRATION = /(^|\/)(migrations?|migrate|alembic|drizzle)\//

export interface WatchedFolder {
  folder: string
  isProgram: boolean
  /** Whether a saved source file restarts it, or patterns of the files that do. */
  watch: boolean | readonly string[]
}

export function isSettingsFile(folder: string, path: string): boolean {
  return SETTINGS_FILES.includes(relative(folder, path))
}

export function isMigration(folder: string, path: string): boolean {
  return MIGRATION.test(slashed(folder, path)) && /\.\w+$/.test(path)
}

/** Whether nothing at or below a path needs watching. */
export function isNotSource({ folder, isProgram, watch }: WatchedFolder, path: string): boolean {
  return isProgram && typeof watch === 'boolean' && NOT_SOURCE.has(relative(folder, path))
}

export function restartsService({ folder, isProgram, watch }: WatchedFolder, path: string): boolean {
  if (watch === false) return false
  if (watch === true) return !isProgram || SOURCE_FILE.test(basename(path))

  const own = slashed(folder, path)
  return watch.some((pattern) => matchesGlob(own, pattern) || matchesGlob(own, `${pattern}/**`))
}

function slashed(folder: string, path: string): string {
  return relative(folder, path).replaceAll(sep, '/')
}
