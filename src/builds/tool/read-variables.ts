/* Finds the variables that a build may read. In doubt, it reads one: a needless build costs time, but a stale one is wrong. */
import { isBuiltin } from 'node:module'
import { join, posix } from 'node:path'
import type { BuildCommand } from '../../bundles/contract/build.ts'
import { READS_MAX } from '../contract/build.ts'
import { dependencyNames } from '../detect/dependencies.ts'
import { has, statsOf, text } from '../detect/project.ts'
import { runtimesOf } from '../detect/runtime-pins.ts'
import { readPackageJson } from '../packing/installed-packages.ts'
import { buildCommands } from './commands.ts'
import type { BuildSourceFiles } from './source-files.ts'

const FILE_BYTES_MAX = 2 * 1_024 * 1_024
const NO_CODE =
  /\.(lockb?|sum|svg|map|png|jpe?g|gif|webp|avif|ico|woff2?|ttf|pdf|mp[34]|t?gz|zip|jar|csv|sql)$|-lock\.|^\.yarn\//
const NAME = /(?<![A-Za-z\d_])_*([A-Z][A-Z\d_]{0,127})(?!\w)/g

/** Commands that run none of the app's code, apart from their own settings. */
const INERT =
  /^(?:(?:tsc|tsc-alias|esbuild|swc|tsup|tailwindcss|postcss|sass|vite build|nest build|prisma generate|husky|patch-package|go (?:build|install)|go (?:tool |run -trimpath \S+\/)(?:templ|sqlc|swag)\S*|pip3? install|npm (?:ci|install)|rimraf|mkdir|cp|mv|rm|ln|cat|sed|echo|printf|date|sleep|touch|chmod|test|true|set -\w+|export)(?: |$)|$)/
/** Commands that read only the variables that the source names, or that have their own prefix. Any other may read all. */
const RUNS_SOURCE =
  /^(?:next|nux[ti]|astro|gatsby|remix|react-router|react-scripts|svelte-kit|ng|vue-tsc|webpack|rollup|node|python3?|ruby|php|go generate|mvn|gradle|bash \.\/(?:mvnw|gradlew)|command -v|cd)(?: |$)/
/** Packages that a build script can use without running the app's code. */
const INERT_PACKAGE =
  /^(?:node:)?(?:fs|path|os|url|util|crypto|zlib|https?|timers|process|dotenv|esbuild|tsup|vite|prisma|autoprefixer|@?tailwindcss[\w-]*|@vitejs\/plugin-(?:react|react-swc|vue))(?:\/|$)/
const TOOL_SCRIPT =
  /(?:^|\/)(?:(?:vite|tsup|postcss|tailwind|prisma|webpack|babel)\.config|\.pnpmfile|\.postcssrc)\.[cm]?[jt]s$/
const TOOL_SETTINGS =
  /(?:^|\/)(?:\.\w+rc(?:\.\w+)?|package\.json|pnpm-workspace\.yaml|Gemfile|Pipfile|setup\.py|requirements.*\.txt|(?:pyproject|bunfig|uv)\.toml)$|\.(?:prisma|gemspec|gyp)$/
const INSTALL_SCRIPTS = ['install', 'prepare', 'prepublish']
/** Code that takes variables without naming them. */
const TAKES_ALL =
  /(?:(?:keys|entries|values|stringify)\(\s*(?:\{\s*\.\.\.)?|\bin )process\.env\b(?![.[])|process\.env\[(?:`[^`\n]{0,64}\$|[^\]\n]{0,64}[+(])|environ\.(?:items|keys)\b|\bENV\.(?:each|select|to_h)/
/** Next.js never prerenders these. */
const DYNAMIC_ROUTE = /^export const dynamic = .force-dynamic/m

export interface OwnCommands {
  install?: string | false | undefined
  command?: string | false | undefined
}

/**
 * Lists the names in the files that a build runs. That is the whole source, unless all its commands are known to leave the app's code alone.
 * @param own commands that replace the detected ones; false for none
 * @returns names, and prefixes that end in `_`; `*` if it may read any variable
 */
export function readVariables(source: BuildSourceFiles, own: OwnCommands): string[] {
  const { root, folder, paths } = source
  const absolute = join(root, folder)
  const walk = walkBuild(source, own)
  if (walk.runsUnknown) return ['*']
  // Composer's scripts and plugins boot the app, and Maven fills in resources.
  const runsApp = walk.runsApp || has(absolute, 'composer.json') || runtimesOf(absolute).includes('java')
  const names = new Set<string>()
  const scan = (code: string): void => {
    if (TAKES_ALL.test(code)) names.add('*')
    // Pydantic ignores the case.
    for (const [, name = ''] of (code.includes('BaseSettings') ? code.toUpperCase() : code).matchAll(NAME)) {
      names.add(name)
      // A template may have the placeholder __NAME__.
      names.add(name.replace(/_+$/, ''))
    }
  }
  walk.texts.forEach(scan)
  walk.settings.forEach(scan)
  for (const path of runsApp ? paths : []) {
    if (NO_CODE.test(path) || (statsOf(root, path)?.size ?? 0) > FILE_BYTES_MAX) continue
    const code = text(root, path)
    const isDynamic = /(^|\/)(page|route)\.[jt]sx?$/.test(path) && DYNAMIC_ROUTE.test(code)
    if (!isDynamic && !code.includes('\0')) scan(code)
  }
  // A package's own variables usually begin with its name.
  const tools = Object.keys(readPackageJson(absolute).devDependencies ?? {})
  for (const name of runsApp ? [...dependencyNames(absolute), ...tools] : [])
    names.add(`${/[a-z\d]{1,64}/i.exec(name)?.[0].toUpperCase()}_`)
  return names.has('*') || names.size > READS_MAX ? ['*'] : [...names].sort()
}

/** Finds the commands, scripts and settings that a build uses. */
export function walkBuild(source: BuildSourceFiles, own: OwnCommands): BuildWalk {
  const { root, folder, paths } = source
  const walk = new BuildWalk(source)
  for (const line of [own.install, own.command]) if (line) walk.command({ line, folder })
  if (own.command === undefined) for (const command of buildCommands(source).build) walk.command(command)

  for (const path of paths) {
    if (TOOL_SCRIPT.test(path)) walk.module(path, true)
    else if (TOOL_SETTINGS.test(path)) walk.settings.push(text(root, path))
    else if (/(^|\/)\.env/.test(path)) walk.settings.push(...(text(root, path).match(/\$\{?\w+/g) ?? []))
    if (posix.basename(path) === 'package.json')
      for (const name of INSTALL_SCRIPTS) walk.script(name, posix.dirname(path))
  }
  return walk
}

/** Follows a build's commands through the scripts of package.json, shell scripts and imports. */
class BuildWalk {
  /** What the build is known to run. */
  readonly texts: string[] = []
  /** The settings of its tools, parts of which may concern only the running app. */
  readonly settings: string[] = []
  /** Whether it may run any other file too. */
  runsApp = false
  /** Whether it runs a tool or package whose variables are unknown. */
  runsUnknown = false
  readonly #root: string
  readonly #paths: ReadonlySet<string>
  readonly #seen = new Set<string>()

  constructor({ root, paths }: BuildSourceFiles) {
    this.#root = root
    this.#paths = new Set(paths)
  }

  command({ line, folder }: BuildCommand): void {
    if (!this.#isNew(`${folder}$ ${line}`)) return
    this.texts.push(line)
    for (const part of line.replaceAll(/^\s*#.*/gm, '').split(/(?<!>)&|[|;\n`]|\$\(/)) {
      const simple = part.trim().replace(/^(?:(?:\w+=\S*|npx|cross-env)(?: +|$))*/, '')
      const [, script] = /^(?:npm|pnpm|yarn|bun) run ([\w:.-]+)$/.exec(simple) ?? []
      const [, program, file = ''] = /^(node|tsx|sh|bash) ([\w.][\w./-]*)(?: |$)/.exec(simple) ?? []
      const path = posix.join(folder, file)
      if (/ (?:-c|-r)\b.*\.[cm]?[jt]s\b|--(?:config|require|import)\b/.test(part)) this.runsApp = true
      if (script !== undefined && this.script(script, folder)) continue
      if (program === 'node' || program === 'tsx') this.module(path)
      else if (program && this.#paths.has(path)) this.command({ line: text(this.#root, path), folder })
      else if (RUNS_SOURCE.test(simple)) this.runsApp = true
      else if (!INERT.test(simple)) this.runsUnknown = true
    }
  }

  /** @returns whether package.json has this script */
  script(name: string, folder: string): boolean {
    const { scripts } = readPackageJson(join(this.#root, folder))
    for (const line of ['pre', '', 'post'].map((when) => scripts?.[when + name]))
      if (typeof line === 'string') this.command({ line, folder })
    return scripts?.[name] !== undefined
  }

  /** @param isSettings whether it configures a tool, so that its packages are that tool's plugins */
  module(written: string, isSettings = false): void {
    const candidates = ['', '.js', '.ts', '/index.js', '/index.ts'].map((ending) => written + ending)
    const path = [...candidates, written.replace(/js$/, 'ts')].find((each) => this.#paths.has(each))
    if (path === undefined) this.runsApp = true
    if (path === undefined || !this.#isNew(path)) return
    const code = text(this.#root, path)
    this.texts.push(code)
    // The names may then come from another file, such as a template.
    if (/(?<!\} = process\.)\benv\b(?!\.[A-Z]| node)|\b(?:loadEnv|eval|Function|ssrLoadModule)\(/.test(code))
      this.runsApp = true
    for (const [, called, imported] of code.matchAll(
      /\b(?:require|import)\((?:\s*["']([^"'\n]+)["']\s*\))?|\b(?:from|import) *["']([^"'\n]+)["']/g,
    )) {
      const name = called ?? imported ?? ''
      if (name.startsWith('.')) this.module(posix.join(path, '..', name), isSettings)
      else if (INERT_PACKAGE.test(name)) continue
      else if (isSettings || (isBuiltin(name) && !name.endsWith('child_process'))) this.runsApp = true
      else this.runsUnknown = true
    }
  }

  #isNew(key: string): boolean {
    return this.#seen.size < this.#seen.add(key).size
  }
}
