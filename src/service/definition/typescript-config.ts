import { readFileSync, realpathSync, statSync } from 'node:fs'
import { createRequire } from 'node:module'
import { dirname, isAbsolute, join, resolve } from 'node:path'
import { blankJsonComments } from '../../base/text/json-comments.ts'
import { tryOr } from '../../base/try-or.ts'

export const TYPESCRIPT_CONFIG = 'tsconfig.json'

/** The options that change what a module does. The module format is not among them: a service's TypeScript files are ES modules. */
const EMIT_OPTIONS = [
  'emitDecoratorMetadata',
  'experimentalDecorators',
  'importsNotUsedAsValues',
  'jsx',
  'jsxFactory',
  'jsxFragmentFactory',
  'jsxImportSource',
  'preserveValueImports',
  'strict',
  'strictNullChecks',
  'target',
  'useDefineForClassFields',
  'verbatimModuleSyntax',
] as const

export type EmitOptions = { [Name in (typeof EMIT_OPTIONS)[number]]?: string | boolean }

export interface TypeScriptConfig {
  extends?: unknown
  compilerOptions?: EmitOptions & { baseUrl?: string; paths?: Record<string, string[]> }
}

interface ConfigFile {
  path: string
  config: TypeScriptConfig
}

/** Returns the options of the tsconfig.json that applies to a source file, including those that it inherits. */
export function emitOptionsOf(source: string): EmitOptions {
  const files = configFilesOf(source)
  const entries = EMIT_OPTIONS.map((name) => [name, settingIn(files, name)?.value] as const)
  return Object.fromEntries(entries.filter(([, value]) => typeof value === 'string' || typeof value === 'boolean'))
}

/** Returns the package that the JSX in a source file imports implicitly, if any. */
export function jsxPackageOf(source: string): string | undefined {
  if (!source.endsWith('x')) return undefined

  const { jsx, jsxImportSource = 'react' } = runnableOptions(emitOptionsOf(source))
  return String(jsx).startsWith('react-jsx') ? String(jsxImportSource) : undefined
}

/** Node.js cannot run JSX, so the options that leave it to a bundler get what bundlers do. */
export function runnableOptions(options: EmitOptions): EmitOptions {
  const jsx = options.jsx?.toString().toLowerCase()
  if (jsx === undefined) return options.jsxImportSource === undefined ? options : { ...options, jsx: 'react-jsx' }
  if (jsx !== 'preserve' && jsx !== 'react-native') return { ...options, jsx }
  return { ...options, jsx: options.jsxFactory === undefined ? 'react-jsx' : 'react' }
}

/**
 * Resolves a specifier such as `@/money` with the tsconfig.json that applies to a source file.
 * @returns the candidates that `paths` gives, best first, and the one below `baseUrl`
 */
export function aliasedPaths(specifier: string, source: string): { aliased: string[]; belowBase: string[] } {
  const files = configFilesOf(source)
  const pathIn = (folder: string, path: string): string =>
    resolve(
      folder,
      path.replace(/^\$\{configDir\}/, () => dirname(files[0]?.path ?? '')),
    )
  const baseUrl = settingIn(files, 'baseUrl')
  const base = baseUrl && pathIn(baseUrl.folder, baseUrl.value)
  const paths = settingIn(files, 'paths')

  const fitting = Object.entries(paths?.value ?? {}).flatMap(([pattern, targets]) => {
    const [before = '', after] = pattern.split('*')
    const isFitting = after === undefined ? specifier === pattern : isBetween(specifier, before, after)
    const part = specifier.slice(before.length, specifier.length - (after ?? '').length)
    return isFitting ? [{ length: before.length, paths: targets.map((target) => target.replace('*', () => part)) }] : []
  })
  fitting.sort((a, b) => b.length - a.length)

  const aliased = (fitting[0]?.paths ?? []).map((path) => pathIn(base ?? paths?.folder ?? '', path))
  return { aliased, belowBase: base === undefined ? [] : [resolve(base, specifier)] }
}

function isBetween(text: string, before: string, after: string): boolean {
  return text.length >= before.length + after.length && text.startsWith(before) && text.endsWith(after)
}

/** Returns the nearest tsconfig.json above a source file, followed by the files that it extends, in order of precedence. */
export function configFilesOf(source: string): ConfigFile[] {
  const files: ConfigFile[] = []
  const add = (path: string | undefined): void => {
    if (path === undefined || files.some((file) => file.path === path)) return

    const config = readConfig(path)
    files.push({ path, config })
    for (const base of [config.extends].flat().reverse()) if (typeof base === 'string') add(extendedFile(base, path))
  }
  add(nearestConfig(dirname(source)))
  return files
}

type Options = NonNullable<TypeScriptConfig['compilerOptions']>

/** @returns the value, and the folder of the file that sets it. A `null` resets an inherited value. */
function settingIn<Name extends keyof Options>(
  files: readonly ConfigFile[],
  name: Name,
): { value: NonNullable<Options[Name]>; folder: string } | undefined {
  const file = files.find(({ config }) => config.compilerOptions?.[name] !== undefined)
  const value = file?.config.compilerOptions?.[name] ?? undefined
  return file && value !== undefined ? { value, folder: dirname(file.path) } : undefined
}

function nearestConfig(folder: string): string | undefined {
  for (let at = folder; ; at = dirname(at)) {
    const path = join(at, TYPESCRIPT_CONFIG)
    if (isFile(path)) return path
    if (at === dirname(at)) return undefined
  }
}

/** Resolves an entry of `extends`, which is a path, a package such as `@tsconfig/node24`, or a file in a package. */
function extendedFile(name: string, from: string): string | undefined {
  const spellings = [name, `${name}.json`]
  if (name.startsWith('.') || isAbsolute(name))
    return spellings.map((each) => resolve(dirname(from), each)).find(isFile)

  const require = createRequire(realpathSync(from))
  return [...spellings, `${name}/${TYPESCRIPT_CONFIG}`]
    .map((each) => tryOr(() => require.resolve(each), ''))
    .find((path) => path.endsWith('.json'))
}

function isFile(path: string): boolean {
  return tryOr(() => statSync(path, { throwIfNoEntry: false })?.isFile() === true, false)
}

/** Treats an unreadable config file as empty, because the user's editor already reports that error. */
function readConfig(path: string): TypeScriptConfig {
  const text = (): string => new TextDecoder().decode(readFileSync(path))
  return tryOr(() => (JSON.parse(blankJsonComments(text())) as TypeScriptConfig | null) ?? {}, {})
}
