import { readdirSync } from 'node:fs'
import { basename, dirname, join, posix, resolve } from 'node:path'
import { tryOr } from '../../base/try-or.ts'
import { envValuesIn } from '../../base/text/env-file.ts'
import { wordsOf } from './ignored-files.ts'
import { readPackageJson } from './installed-packages.ts'
import type { PackedFile } from '../../bundles/archive/packed-file.ts'
import { has, statsOf, text } from '../detect/project.ts'
import { type BuildFinding, isOwnFile, type LocalBuild, textsOf } from './local-build.ts'
import { isPublicName } from '../../base/text/variables.ts'
import { firstNames } from '../../base/text/first-names.ts'

const OUTPUT_FOLDERS = ['dist', 'build', 'out', '_site', '.next', '.output', 'target', 'public/build']
const NOT_SOURCE =
  /^(\..*|node_modules|vendor|venv|coverage|tmp|logs?|storage|(__)?tests?(__)?|e2e|README\.md|CHANGELOG\.md)$|[._](test|spec)\.\w+$/
/** The kinds of project with a build step, by the file that marks them. */
const PROJECTS: readonly { marker: string; command: string; source: RegExp }[] = [
  { marker: 'go.mod', command: 'go build', source: /\.go$/ },
  { marker: 'Cargo.toml', command: 'cargo build --release', source: /\.rs$/ },
  { marker: 'pom.xml', command: 'mvn package', source: /^src\/main\// },
  { marker: 'build.gradle', command: 'gradle build', source: /^src\/main\// },
  { marker: 'build.gradle.kts', command: 'gradle build', source: /^src\/main\// },
]
const WEB_PROJECT = {
  command: 'npm run build',
  source: /\.([cm]?[jt]sx?|vue|svelte|astro|s?css|less|html|njk)$|\/.*\.mdx?$/,
}
const ENTRIES_MAX = 50_000
/** A checkout writes committed output and its source at nearly the same time. */
const TOLERANCE_MS = 1_000

/** In the order in which bundlers apply them. */
const VARIABLE_FILES = ['.env', '.env.production', '.env.local', '.env.production.local']
/** A shorter value is in most builds by chance. */
const DISTINCT_CHARACTERS_MIN = 8

/** The output of a build step, and what it is made from. */
interface Output {
  /** The project's folder, which is above the deployed one if that is the output. */
  root: string
  command: string
  files: PackedFile[]
  /** Paths within `root`. */
  sources: string[]
}

export async function outputFindings(build: LocalBuild): Promise<BuildFinding[]> {
  const output = outputOf(build)
  return output ? [...staleFindings(output), ...(await variableFindings(build, output))] : []
}

function outputOf({ folder, manifest: { exec }, files: packed }: LocalBuild): Output | undefined {
  const isWeb = (path: string): boolean => typeof readPackageJson(path).scripts?.['build'] === 'string'
  const parents = [dirname(folder), resolve(folder, '../..'), resolve(folder, '../../..')]
  const parent = parents.find(
    (path) => isWeb(path) && OUTPUT_FOLDERS.some((name) => join(folder, '/').startsWith(join(path, name, '/'))),
  )
  const root = parent ?? folder
  const compiled = PROJECTS.find(({ marker }) => has(root, marker))
  const project = compiled ?? (isWeb(root) ? WEB_PROJECT : undefined)
  if (!project) return undefined
  const outDir = /^[^/\n]*"outDir"\s*:\s*"([^"]+)"/m.exec(text(root, 'tsconfig.json'))?.[1]
  const folders = [...OUTPUT_FOLDERS, ...(outDir === undefined ? [] : [posix.join(outDir, '.').replace(/\/$/, '')])]
  const started = wordsOf(exec ? [exec.command, ...(exec.args ?? [])] : [])
  const isOutput = (file: PackedFile): boolean =>
    compiled
      ? started.includes(file.path) && (file.path.endsWith('.jar') || !/\.(?!exe$)\w+$/.test(file.path))
      : parent !== undefined || folders.some((name) => file.path.startsWith(`${name}/`))
  const files = packed.filter((file) => file.absolute !== undefined && isOwnFile(file) && isOutput(file))
  if (files.length === 0) return undefined
  // A file that the command runs is deployed as it is.
  const sources = pathsIn(root, folders).filter((path) => project.source.test(path) && !started.includes(path))
  return { root, command: project.command, files, sources }
}

function pathsIn(root: string, skipped: readonly string[]): string[] {
  const folders = ['.']
  const paths = [] as string[]
  for (const folder of folders) {
    if (folders.length + paths.length > ENTRIES_MAX) break
    // The build cannot have read an unreadable folder either.
    for (const entry of tryOr(() => readdirSync(join(root, folder), { withFileTypes: true }), [])) {
      const path = posix.join(folder, entry.name)
      if (!NOT_SOURCE.test(entry.name) && !skipped.includes(path)) (entry.isDirectory() ? folders : paths).push(path)
    }
  }
  return paths
}

function staleFindings({ root, command, files, sources }: Output): BuildFinding[] {
  const builtMs = files.reduce(
    (newest, { absolute = '' }) => Math.max(newest, statsOf(dirname(absolute), basename(absolute))?.mtimeMs ?? 0),
    0,
  )
  const changed = sources.filter((path) => (statsOf(root, path)?.mtimeMs ?? 0) > builtMs + TOLERANCE_MS)
  if (changed.length === 0) return []
  const problem = `the build is older than ${firstNames(changed)}, so the deploy may lack the latest changes`
  return [{ problem, fix: `run "${command}" and deploy again` }]
}

/** Values are never shown. */
async function variableFindings({ variables, environment }: LocalBuild, output: Output): Promise<BuildFinding[]> {
  const { root, command, files, sources } = output
  const local = new Map<string, { value: string; origin: string }>()
  const origins = [
    ...VARIABLE_FILES.map((file) => [file, envValuesIn(text(root, file))] as const),
    ['your shell', environment] as const,
  ]
  for (const [origin, values] of origins)
    for (const [name, value] of Object.entries(values)) if (value && isBuiltIn(name)) local.set(name, { value, origin })
  // The other files and the shell may well be meant for production.
  const personal = [...local].flatMap(([name, { origin }]) => (origin === '.env.local' ? name : []))
  const names = [...new Set([...Object.keys(variables).filter(isBuiltIn), ...personal])]
  if (names.length === 0) return []
  const sought = names.flatMap((name) => [name, variables[name] ?? '', local.get(name)?.value ?? ''])
  const inOutput = new Set<string>()
  for await (const content of textsOf(files.filter(({ path }) => /\.([cm]?js|html)$/.test(path))))
    for (const each of sought) if (content.includes(each)) inOutput.add(each)
  const inSource = new Set<string>()
  for (const path of sources) {
    const source = text(root, path)
    for (const name of names) if (source.includes(name)) inSource.add(name)
  }
  const differing = names.filter((name) => {
    const wanted = variables[name]
    const used = local.get(name)?.value
    // Servers read variables such as PUBLIC_URL when they start.
    if (!inSource.has(name) || (name.startsWith('PUBLIC_') && inOutput.has(name))) return false
    if (wanted === undefined) return inOutput.has(used ?? '')
    return !inOutput.has(wanted) || (wanted.length < DISTINCT_CHARACTERS_MIN && (used ?? wanted) !== wanted)
  })
  if (differing.length === 0) return []
  const listed = differing.map((name) => (local.has(name) ? `${name} (from ${local.get(name)?.origin})` : name))
  const problem = `the build has this machine's value of ${firstNames(listed)}, not the service's. Such a variable is fixed when the app is built`
  return [{ problem, fix: `run "${command}" with the service's values` }]
}

/** Whether bundlers copy a variable's value into their output. Nuxt replaces its values when the server starts. */
function isBuiltIn(name: string): boolean {
  return isPublicName(name) && !name.startsWith('NUXT_')
}
