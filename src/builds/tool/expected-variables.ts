/* Finds the variables whose absence from a build deserves a warning. It omits one in doubt. */
import { join, posix } from 'node:path'
import { isBuildTimeName, isPublicName } from '../../base/text/variables.ts'
import { EXPECTS_MAX } from '../contract/build.ts'
import { dependencyNames } from '../detect/dependencies.ts'
import { inlinedVariables } from '../detect/inlined-variables.ts'
import { matches, statsOf, text } from '../detect/project.ts'
import { buildScripts, type OwnCommands } from './build-scripts.ts'
import type { BuildSourceFiles } from './source-files.ts'

const FILE_BYTES_MAX = 512 * 1_024
const FILES_MAX = 10_000
const PAGE_CODE = /\.([cm]?[jt]sx?|vue|svelte|astro)$/
const TEST_CODE = /\.(test|spec|stories)\.|(^|\/)(tests?|__tests__|e2e|cypress)\//
const COMMENT_LINE = /^[ \t]*(\/\/|\/?\*|#).*/gm

/** The last group is an operator that shows that the code copes without the variable. */
const CODE_READ = /\b(process|import\.meta)\.env(?:\.|\[["'])([A-Z]\w{0,127})(?:["']\])?(\s{0,64}(?:\|\||&&|\?|!?=))?/g
const SHELL_READ = /\$([A-Z]\w{0,127})|\$\{([A-Z]\w{0,127})\}/g
/** A read without a default in Python, Ruby, PHP or Go. */
const SCRIPT_READ =
  /\b(?:environ(?:\.get)?|[gG]etenv|ENV(?:\.fetch)?)[[(]["']([A-Z]\w{0,127})["'][\])](?! *(?:or\b|\|\||\?))/g
const ASSIGNMENT = /(?:^|\s)([A-Z]\w{0,127}) ?=/g
/** Bundlers load these files by themselves. */
const ENV_FILE = /(^|\/)\.env(\.production)?(\.local)?$/
/** The settings of package managers and build tools, and how they read a variable. */
const TOOL_READS: readonly [file: RegExp, read: RegExp][] = [
  [/(^|\/)(\.npmrc|\.yarnrc\.yml|bunfig\.toml|requirements[\w/-]*\.txt|Pipfile)$/, /\$\{?([A-Z]\w{0,127})\b(?!:?-)/g],
  [/(^|\/)(pom|settings)\.xml$/, /\$\{env\.([A-Z]\w{0,127})\}/g],
  [/\.gradle(\.kts)?$/, /(?:getenv|environmentVariable)\(["']([A-Z]\w{0,127})["']\)(?! *\?:)/g],
  [/(^|\/)(Gemfile|setup\.py)$/, SCRIPT_READ],
]

/** Lists the variables that a build's scripts and tools read, and those that it writes into the app's code. */
export function expectedVariables(source: BuildSourceFiles, own: OwnCommands): string[] {
  const { root, paths } = source
  const scripts = buildScripts(source, own).join('\n').replace(COMMENT_LINE, '')
  const expected = new Set([...namesInPages(source), ...namesInTools(source, scripts)])

  for (const { name } of readsIn(scripts)) expected.add(name)
  for (const [, bare, braced = ''] of scripts.matchAll(SHELL_READ)) expected.add(bare ?? braced)

  const envFiles = paths.filter((path) => ENV_FILE.test(path)).map((path) => text(root, path))
  const definitions = [scripts, ...envFiles].join('\n').replace(COMMENT_LINE, '')
  for (const [, name = ''] of definitions.matchAll(ASSIGNMENT)) expected.delete(name)

  return [...expected].sort().slice(0, EXPECTS_MAX)
}

/** @param scripts the build's commands, which may run files in other languages */
function namesInTools({ root, folder, paths }: BuildSourceFiles, scripts: string): string[] {
  const run = matches(scripts, /\s([\w./-]{1,200}\.(?:py|rb|php|go))\b/g).map((file) => posix.join(folder, file))

  return paths.flatMap((path) => {
    const read = run.includes(path) ? SCRIPT_READ : TOOL_READS.find(([file]) => file.test(path))?.[1]
    return read ? matches(text(root, path).replace(/^[ \t]*#.*/gm, ''), read) : []
  })
}

function namesInPages({ root, folder, paths }: BuildSourceFiles): string[] {
  // The other folders of a workspace may hold other apps.
  const isOwn = (path: string): boolean => !posix.relative(folder, path).startsWith('../')
  const files = paths.filter((path) => PAGE_CODE.test(path) && !TEST_CODE.test(path) && isOwn(path))
  const dependencies = dependencyNames(join(root, folder))

  return files.slice(0, FILES_MAX).flatMap((path) => {
    if ((statsOf(root, path)?.size ?? 0) > FILE_BYTES_MAX) return []

    const code = text(root, path).replace(COMMENT_LINE, '')
    const reads = readsIn(code)
    const builtIn = reads.filter(({ name, isBundled }) => (isBundled ? isPublicName(name) : isBuildTimeName(name)))
    const inlined = inlinedVariables([[path, code]], dependencies).filter((name) => !isPublicName(name))
    return [...builtIn.map(({ name }) => name), ...inlined]
  })
}

function readsIn(code: string): { name: string; isBundled: boolean }[] {
  return [...code.matchAll(CODE_READ)].flatMap(([, object, name = '', fallback]) =>
    fallback === undefined ? { name, isBundled: object === 'import.meta' } : [],
  )
}
