import { existsSync, readFileSync } from 'node:fs'
import {
  type LoadFnOutput,
  type LoadHookContext,
  type ResolveFnOutput,
  type ResolveHookContext,
  stripTypeScriptTypes,
} from 'node:module'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { messageOf } from '../../base/errors.ts'
import { importedFile, isRelative } from './source-imports.ts'

/*
 * Resolves the imports of a service in the same way on a node, in `p2p dev`, in tests and during packing. Imports that Node.js can resolve are
 * left alone. All other imports are resolved the way editors and build tools resolve them.
 */

const TYPESCRIPT = /\.(m?ts|tsx)(\?|$)/
/**
 * Error codes that count as "not found". Access errors are included, because a service gets an access error for any path outside its
 * permissions, whether or not the file exists.
 */
const NOT_FOUND = new Set([
  'ERR_MODULE_NOT_FOUND',
  'MODULE_NOT_FOUND',
  'ERR_UNSUPPORTED_DIR_IMPORT',
  'ERR_ACCESS_DENIED',
])
const NAMES = 'names'
/** Marks the URL of a file that is imported `with { type: 'text' }`. */
const TEXT = '?text'

type NextResolve = (specifier: string, context?: Partial<ResolveHookContext>) => ResolveFnOutput
type NextLoad = (url: string, context?: Partial<LoadHookContext>) => LoadFnOutput

/**
 * Resolve hook.
 * @param isOwn whether the importing file belongs to the service rather than to a package
 */
export function resolveImport(
  specifier: string,
  context: ResolveHookContext,
  next: NextResolve,
  isOwn: boolean,
): ResolveFnOutput {
  const { parentURL, conditions, importAttributes } = context
  const resolved = resolveFile(specifier, context, next, isOwn)
  // In Node.js 24.0, `conditions` is a Set rather than an array.
  if (!isOwn || ![...conditions].includes('import') || !parentURL?.startsWith('file:')) return resolved
  if (importAttributes['type'] === 'text') {
    return { url: resolved.url + TEXT, format: 'module', importAttributes: {}, shortCircuit: true }
  }
  if (resolved.format === 'json' && !importAttributes['type'])
    return { ...resolved, importAttributes: { type: 'json' } }
  if (isRelative(specifier) || !isCommonJs(resolved)) return resolved
  const names = importedNames(readFileSync(new URL(parentURL), 'utf8'), specifier)
  return names.length === 0 ? resolved : { ...resolved, url: `${resolved.url}?${NAMES}=${names.join()}` }
}

/** Whether a file is a TypeScript ES module, regardless of its location. */
export function isTypeScriptModule(url: string, { format }: LoadHookContext): boolean {
  return TYPESCRIPT.test(url) && format !== 'commonjs-typescript'
}

/**
 * Module load hook for packages and text imports. Node.js detects only some of the named exports of a CommonJS module. To make the imported
 * names visible, this hook appends an assignment for each name; these assignments never run. The hook also allows TypeScript files inside
 * `node_modules`, which workspace packages need.
 */
export function loadPackage(url: string, context: LoadHookContext, next: NextLoad): LoadFnOutput {
  if (url.endsWith(TEXT)) {
    const text = JSON.stringify(readFileSync(new URL(url), 'utf8'))
    return { format: 'module', source: `export default ${text}`, shortCircuit: true }
  }
  const names = url.includes(`?${NAMES}=`) && new URL(url).searchParams.get(NAMES)
  if (names) {
    const loaded = next(url, context)
    if (loaded.format !== 'commonjs') return loaded
    const source = loaded.source ? Buffer.from(loaded.source as Uint8Array) : readFileSync(new URL(url))
    const hints = names.split(',').map((name) => `exports.${name} = 0`)
    return {
      format: 'commonjs',
      source: `${source.toString('utf8')}\n0 && (${hints.join(', ')})\n`,
      shortCircuit: true,
    }
  }
  if (!url.includes('/node_modules/') || !TYPESCRIPT.test(url)) return loadAsItIs(url, context, next)
  const source = stripTypeScriptTypes(readFileSync(new URL(url), 'utf8'))
  return { format: context.format === 'commonjs-typescript' ? 'commonjs' : 'module', source, shortCircuit: true }
}

function loadAsItIs(url: string, context: LoadHookContext, next: NextLoad): LoadFnOutput {
  try {
    return next(url, context)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ERR_UNKNOWN_FILE_EXTENSION') throw error
    throw new Error(`${messageOf(error)}. Import text files with { type: 'text' }, and read other files from disk`, {
      cause: error,
    })
  }
}

function resolveFile(
  specifier: string,
  context: ResolveHookContext,
  next: NextResolve,
  isOwn: boolean,
): ResolveFnOutput {
  try {
    return next(specifier, context)
  } catch (error) {
    const { parentURL } = context
    const isMissing = NOT_FOUND.has((error as NodeJS.ErrnoException).code ?? '')
    const found = isMissing ? sourceFileOf(specifier, parentURL, isOwn) : undefined
    if (found === undefined) throw error
    return next(pathToFileURL(found).href, context)
  }
}

function sourceFileOf(specifier: string, parentURL: string | undefined, isOwn: boolean): string | undefined {
  // The script of a worker or fork may be named as it would be after compiling.
  const isEntry = parentURL === undefined || parentURL.endsWith('/')
  if (specifier.startsWith('file:') && (isEntry || isOwn))
    return importedFile(fileURLToPath(specifier), fileURLToPath(specifier))

  const isSource = isOwn || TYPESCRIPT.test(parentURL ?? '')
  const isLocal = isSource && parentURL?.startsWith('file:') && isRelative(specifier)
  return isLocal ? importedFile(specifier, fileURLToPath(parentURL as string)) : undefined
}

function isCommonJs({ format, url }: ResolveFnOutput): boolean {
  if (format === 'commonjs') return true
  // The package.json has no "type", so Node.js decides by the file's syntax when loading it.
  if (format || !url.endsWith('.js') || !existsSync(new URL(url))) return false
  return !/^\s*(import|export)\b/m.test(readFileSync(new URL(url), 'utf8'))
}

/** Returns the names in `import { … } from 'specifier'`, excluding types. */
function importedNames(source: string, specifier: string): string[] {
  const statements = source.matchAll(
    /\b(?:import|export)\s+(?!type\b)(?:[\w$]+\s*,\s*)?\{([^}]*)\}\s*from\s*['"]([^'"\n]+)['"]/g,
  )
  const lists = [...statements].filter((match) => match[2] === specifier).map((match) => match[1] as string)
  const names = lists.flatMap((list) => list.split(',')).map((item) => /^\s*(?!type\s)([\w$]+)/.exec(item)?.[1])
  return names.filter((name) => name !== undefined && name !== 'default') as string[]
}
