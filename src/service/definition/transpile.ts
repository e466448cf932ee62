import { readFileSync } from 'node:fs'
import { createRequire, setSourceMapsSupport } from 'node:module'
import { fileURLToPath } from 'node:url'
import type * as Esbuild from 'esbuild'
import { withDecoratorMetadata } from './decorator-metadata.ts'
import { isModule, readSource } from './source-imports.ts'
import { emitOptionsOf, runnableOptions } from './typescript-config.ts'

const TYPESCRIPT = /\.(m?ts|tsx|jsx)$/
const JAVASCRIPT = /\.m?js$/
/**
 * Matches a decorator at the start of a line. No JavaScript engine supports decorators yet. Tags in doc comments do not match, because those
 * lines start with `*`.
 */
const DECORATOR = /^[ \t]*@[A-Za-z_$]/m

let esbuild: typeof Esbuild | undefined

/** Whether Node.js cannot run the file as it is. */
export function needsTranspiling(path: string, source: string): boolean {
  return TYPESCRIPT.test(path) || (JAVASCRIPT.test(path) && DECORATOR.test(source))
}

/**
 * Transpiles a module for Node.js by removing types and compiling decorators. esbuild is loaded on first use.
 * @param url `file:` URL of the module
 * @returns undefined if Node.js can run the file as it is
 * @throws an esbuild error, whose `errors` contain the location
 */
export function transpiledSource(url: string): string | undefined {
  const { pathname } = new URL(url)
  if (!isModule(pathname)) return undefined
  const path = fileURLToPath(new URL(pathname, 'file:'))
  const source = readSource(path)
  if (!needsTranspiling(path, source)) return undefined
  showSourceLines()
  return loadEsbuild().transformSync(withMetadata(path, source), optionsFor(path)).code
}

/**
 * Transpiles in-memory source code without blocking the event loop.
 * @throws an esbuild error, whose `errors` contain the location, if the TypeScript or JavaScript cannot be parsed
 */
export async function transpile(path: string, source: string): Promise<string> {
  return (await loadEsbuild().transform(withMetadata(path, source), optionsFor(path))).code
}

/** Stops esbuild's child process; the next call of `transpile` starts another one. */
export async function stopEsbuild(): Promise<void> {
  await esbuild?.stop()
}

/** Makes stack traces point to the source instead of the transpiled code. */
export function showSourceLines(): void {
  setSourceMapsSupport(true, { nodeModules: false, generatedCode: false })
}

/** Locates a syntax error for which Node.js reported no position. Returns undefined if the file parses. */
export async function syntaxErrorOf(path: string): Promise<unknown> {
  try {
    await transpile(path, readFileSync(path, 'utf8'))
    return undefined
  } catch (error) {
    return error
  }
}

function loadEsbuild(): typeof Esbuild {
  esbuild ??= createRequire(import.meta.url)('esbuild') as typeof Esbuild
  return esbuild
}

/** Returns the tsconfig.json for esbuild. JavaScript has none, and so always gets standard decorators. */
export function configFor(path: string): string {
  return JSON.stringify(TYPESCRIPT.test(path) ? { compilerOptions: runnableOptions(emitOptionsOf(path)) } : {})
}

function withMetadata(path: string, source: string): string {
  const options = TYPESCRIPT.test(path) ? emitOptionsOf(path) : {}
  if (options.emitDecoratorMetadata !== true || options.experimentalDecorators !== true) return source
  return withDecoratorMetadata(path, source, (options.strictNullChecks ?? options.strict) === true)
}

function optionsFor(path: string): Esbuild.TransformOptions {
  return {
    loader: path.endsWith('x') ? 'tsx' : TYPESCRIPT.test(path) ? 'ts' : 'js',
    format: 'esm',
    target: 'node24',
    // Editors accept `__dirname` and `__filename` in TypeScript regardless of the module type, so both must work.
    define: { __dirname: 'import.meta.dirname', __filename: 'import.meta.filename' },
    sourcefile: path,
    sourcemap: 'inline',
    tsconfigRaw: configFor(path),
  }
}
