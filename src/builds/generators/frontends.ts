/* Finds the JavaScript packages whose output a server embeds or serves. All paths are absolute. */
import { basename, join, resolve } from 'node:path'
import { isWithin } from '../../base/system/is-within.ts'
import { embeddedPaths, goCode } from '../detect/go-code.ts'
import { filesBelow, has, matches, names, text } from '../detect/project.ts'
import { runtimesOf } from '../detect/runtime-pins.ts'
import { settingOf } from '../detect/settings-files.ts'
import { javaBuildFile } from '../workspaces/java-modules.ts'
import { foldersAbove, pathFrom } from '../workspaces/repository.ts'

export interface EmbeddedFrontend {
  folder: string
  /** The script of package.json that builds it. */
  script: string
  /** The files and folders that it writes for the server. There are none if Maven or Gradle builds it. */
  outputs: string[]
}

const PACKAGES_MAX = 8
const NO_FRONTEND = /(^|\/)(docs?|examples?|tests?|e2e|dist|build|lib|libs|plugins|bower_components|resources)\//
const BUNDLER = /\b(tailwindcss|postcss|sass|esbuild|webpack|rollup|(vite|parcel|astro|next|ng|bun) build)\b/
const WATCHES = /--watch|\s-w\b|\bserve\b|dev-server/
const BUNDLER_SETTINGS = /^((vite|svelte|astro|next|vue|webpack|rsbuild)\.config\.\w+|angular\.json)$/
const OUTPUT_OPTION =
  /(?:\s(?:-o|--output|--out-?(?:file|dir)|--dist-dir)[ =]|\bBUILD_PATH=|\bcp -r \S+ )["']?([\w./-]+)/gi
const OUTPUT_SETTING =
  /\b(?:outDir|outputDir|outputPath|distDir|pages|path(?=: *path\.))"?: *[^"'\n]{0,60}["']([\w./-]+)["']/g
const USUAL_OUTPUTS = ['dist', 'build', 'out', '.output/public']
const SERVED_BY_NODE = /^((src|server)\/)?(public|static|www|assets|dist|build)(\/|$)/
const RUNS_NODE = /frontend-maven-plugin|node-gradle|quinoa|\b(npm|pnpm|yarn)\b/

/** Lists the folders of the frontends that a server's own build includes, so that they need no service. */
export function embeddedFrontends(server: string): string[] {
  return frontendsOf(server).map(({ folder }) => folder)
}

export function frontendsOf(server: string): EmbeddedFrontend[] {
  const buildFile = javaBuildFile(server)
  if (!has(server, 'go.mod') && buildFile === '') return nodeFrontends(server)

  const packages = packagesNear(server).flatMap((folder) => describePackage(folder) ?? [])
  if (packages.length === 0) return []

  if (RUNS_NODE.test(buildFile)) {
    const isNamed = ({ folder }: EmbeddedFrontend): boolean =>
      isWithin(folder, join(server, 'src')) ||
      new RegExp(`[>/"']${RegExp.escape(basename(folder))}[</"']`).test(buildFile)
    return packages.filter(isNamed).map((each) => ({ ...each, outputs: [] }))
  }

  const isUsed =
    buildFile === '' ? usedByGo(server) : (output: string) => isWithin(output, join(server, 'src/main/resources'))
  return packages
    .map((each) => ({ ...each, outputs: each.outputs.filter(isUsed) }))
    .filter(({ outputs }) => outputs.length > 0)
}

/** Finds the packages directly below a Node.js server that build into one of the server's own folders. */
function nodeFrontends(server: string): EmbeddedFrontend[] {
  if (runtimesOf(server).join() !== 'node' || !settingOf(server, 'package.json', 'dependencies')) return []

  const packages = names(server, '.').filter((name) => has(server, `${name}/package.json`))
  const isServed = (output: string): boolean =>
    SERVED_BY_NODE.test(pathFrom(server, output)) && !packages.some((name) => isWithin(output, join(server, name)))

  return packages
    .filter((name) => /^\w[\w.-]*$/.test(name) && !NO_FRONTEND.test(`${name}/`))
    .slice(0, PACKAGES_MAX)
    .flatMap((name) => describePackage(join(server, name)) ?? [])
    .filter(({ script, outputs }) => script === 'build' && outputs.some(isServed))
}

/** A frontend may be in the server's folder, beside it, or around it. */
function packagesNear(server: string): string[] {
  const below = filesBelow(server, /(^|\/)package\.json$/)
    .filter((path) => !NO_FRONTEND.test(path))
    .map((path) => join(server, path, '..'))

  const [parent] = foldersAbove(server)
  const around = parent === undefined ? [] : [parent, ...names(parent, '.').map((name) => join(parent, name))]
  return [...new Set([...below, ...around])].filter((folder) => has(folder, 'package.json')).slice(0, PACKAGES_MAX)
}

function describePackage(folder: string): EmbeddedFrontend | undefined {
  const scripts = Object.entries(settingOf(folder, 'package.json', 'scripts') ?? {})
    .map(([name, line]) => ({ name, line: String(line) }))
    .filter(({ name, line }) => /^\w[\w:.-]*$/.test(name) && !WATCHES.test(line))

  // The script "build" may compile the server too, which has to wait for the generators.
  const compiles = scripts.some(({ line }) => /\bgo build\b/.test(line))
  const bundling = scripts.filter(({ line }) => BUNDLER.test(line))
  const chosen =
    scripts.find(({ name }) => name === 'build' && !compiles) ??
    bundling.find(({ name }) => /build|prod/.test(name)) ??
    bundling[0]
  if (!chosen) return undefined

  const lines =
    chosen.name === 'build' ? scripts.filter(({ name }) => /build/.test(name) || chosen.line.includes(name)) : [chosen]
  const settings = names(folder, '.').filter((name) => BUNDLER_SETTINGS.test(name))
  const written = [
    ...lines.flatMap(({ line }) => matches(line, OUTPUT_OPTION)),
    ...settings.flatMap((name) => matches(text(folder, name), OUTPUT_SETTING)),
  ]
  const outputs = (written.length > 0 ? written : USUAL_OUTPUTS).map((path) => resolve(folder, path))
  return { folder, script: chosen.name, outputs }
}

/** Returns a test for whether a module embeds a path, or names it or its folder in a string. */
function usedByGo(server: string): (output: string) => boolean {
  const code = goCode(server)
  const embedded = embeddedPaths(code).map((path) => resolve(server, path))
  const strings = code.flatMap(([, source]) =>
    matches(source.replaceAll(/", "(?=dist"|build")/g, '/'), /"([\w.][\w./-]{2,80})"/g),
  )
  const named = [...new Set(strings)].map((path) => resolve(server, path))
  const paths = [...embedded, ...named].filter((path) => !isWithin(server, path))

  return (output) => {
    if (paths.some((path) => isWithin(path, output))) return true
    if (/^(static|public|assets)\//.test(pathFrom(server, output))) return true

    // A word such as "web" may merely happen to be the name of the package's folder.
    return paths.some((path) => isWithin(output, path) && !has(path, 'package.json'))
  }
}
