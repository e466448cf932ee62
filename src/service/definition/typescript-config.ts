import { existsSync, readFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { blankJsonComments } from '../../base/text/json-comments.ts'

const CONFIG = 'tsconfig.json'

interface Config {
  extends?: string | string[]
  compilerOptions?: CompilerOptions
}

interface CompilerOptions extends DecoratorOptions {
  baseUrl?: string
  paths?: Record<string, string[]>
}

/** Options that control how decorators and decorated fields are compiled. */
export interface DecoratorOptions {
  experimentalDecorators?: boolean
  useDefineForClassFields?: boolean
  target?: string
}

interface Aliases {
  /** Directory that the alias paths are relative to. */
  start: string
  paths: Readonly<Record<string, readonly string[]>>
}

/** Resolves an alias such as `@/money` using `paths` in the nearest tsconfig.json. The best match comes first. */
export function aliasedPaths(specifier: string, parent: string): string[] {
  const aliases = aliasesFor(dirname(parent))
  if (!aliases) return []
  const fitting = Object.entries(aliases.paths).flatMap(([pattern, targets]) => {
    const [before = '', after] = pattern.split('*')
    const isFitting = after === undefined ? specifier === pattern : isBetween(specifier, before, after)
    const part = specifier.slice(before.length, specifier.length - (after ?? '').length)
    return isFitting ? [{ length: before.length, paths: targets.map((target) => target.replace('*', () => part)) }] : []
  })
  fitting.sort((a, b) => b.length - a.length)
  return (fitting[0]?.paths ?? []).map((path) => resolve(aliases.start, path))
}

/**
 * Returns the decorator options if the nearest tsconfig.json enables legacy decorators, or undefined otherwise. Libraries such as TypeORM,
 * class-validator and Inversify require legacy decorators.
 */
export function legacyDecorators(path: string): DecoratorOptions | undefined {
  const config = nearestConfig(dirname(path))
  if (config === undefined) return undefined
  const optionOf = <Name extends keyof DecoratorOptions>(name: Name): DecoratorOptions[Name] =>
    firstIn(config, ({ compilerOptions }) => compilerOptions?.[name])
  if (optionOf('experimentalDecorators') !== true) return undefined
  const useDefineForClassFields = optionOf('useDefineForClassFields')
  const target = optionOf('target')
  return {
    experimentalDecorators: true,
    ...(useDefineForClassFields !== undefined && { useDefineForClassFields }),
    ...(target !== undefined && { target }),
  }
}

function isBetween(text: string, before: string, after: string): boolean {
  return text.length >= before.length + after.length && text.startsWith(before) && text.endsWith(after)
}

function aliasesFor(folder: string): Aliases | undefined {
  const config = nearestConfig(folder)
  if (config === undefined) return undefined
  return firstIn(config, ({ compilerOptions: { paths, baseUrl = '.' } = {} }, path) =>
    paths ? { start: resolve(dirname(path), baseUrl), paths } : undefined,
  )
}

function nearestConfig(folder: string): string | undefined {
  for (let at = folder; ; at = dirname(at)) {
    const path = join(at, CONFIG)
    if (existsSync(path)) return path
    if (at === dirname(at)) return undefined
  }
}

/** Finds a setting in a config file or in the files that it extends. Later `extends` entries take precedence. */
function firstIn<Setting>(
  path: string,
  find: (config: Config, path: string) => Setting | undefined,
  seen: Set<string> = new Set(),
): Setting | undefined {
  if (seen.has(path)) return undefined
  seen.add(path)
  const config = readConfig(path)
  const own = find(config, path)
  if (own !== undefined) return own
  for (const base of [config.extends ?? []].flat().reverse()) {
    if (!base.startsWith('.')) continue
    const named = resolve(dirname(path), base)
    const found = firstIn(existsSync(named) ? named : `${named}.json`, find, seen)
    if (found !== undefined) return found
  }
  return undefined
}

/** Treats an unreadable config file as empty, because the user's editor already reports that error. */
function readConfig(path: string): Config {
  try {
    return JSON.parse(blankJsonComments(readFileSync(path, 'utf8'))) as Config
  } catch {
    return {}
  }
}
