import { basename, join } from 'node:path'
import { intersects, satisfies } from 'semver'
import { PINNED_NODE } from '../../base/pinned-node.ts'
import { readPackageJson } from '../packing/installed-packages.ts'
import { scriptRunner } from '../tool/javascript-commands.ts'
import { wantedNode } from '../tool/runtimes.ts'
import { findSource, packageSource, workspaceNeeds } from '../tool/source-files.ts'
import { appCode, codeSigns, type CodeSigns, dataFolder } from './app-code.ts'
import { workspaceModules } from '../workspaces/go-modules.ts'
import { pathFrom } from '../workspaces/repository.ts'
import { withoutBuiltIn } from './compiled-parts.ts'
import { datedPackage } from './dated-packages.ts'
import { prismaProvider } from './prisma.ts'
import { appVariables, type AppVariables } from './app-variables.ts'
import { databaseDrivers } from './database-drivers.ts'
import { dependencyNames } from './dependencies.ts'
import type { Framework } from './framework.ts'
import { frameworkOf } from './frameworks.ts'
import { inlinedVariables } from './inlined-variables.ts'
import { migrationOf } from './migrations.ts'
import { startScriptName } from './node-apps.ts'
import { otherLanguageOf } from './other-languages.ts'
import { expandScript, procfileOf } from './procfile.ts'
import { has, names, shellScripts, text } from './project.ts'
import { type Runtime, runtimesOf } from './runtime-pins.ts'
import { pythonFacts, type PythonFacts } from './python-facts.ts'
import { codeOfServer } from './python-tables.ts'

/** What an app's source says about its needs, whichever command starts it and whether or not it is a container. */
export interface AppFacts {
  framework: Framework | undefined
  runtimes: Runtime[]
  dependencies: string[]
  drivers: ReturnType<typeof databaseDrivers>
  variables: AppVariables
  /** The variables that its build writes into its server. */
  inlinedVariables: string[]
  signs: CodeSigns
  python: PythonFacts | undefined
  dataFolder: string | undefined
  migration: ReturnType<typeof migrationOf>
  scripts: Readonly<Record<string, string>>
  packageManager: string
  isInWorkspace: boolean
  /** Whether a subfolder has files that the next version may change, which a volume would hide. */
  holdsCode: (path: string) => boolean
  /** The text of what starts it as a program. */
  startup: string
  /** Set if it uses Node.js and accepts every future version. */
  followsNewestNode: boolean
  /** The package that needs an earlier Node.js which the app accepts, and that version. */
  datedPackage: ReturnType<typeof datedPackage>
  /** The database that its Prisma schema names. */
  prismaProvider: string | undefined
}

/** @param folder an absolute path */
export async function appFacts(folder: string): Promise<AppFacts> {
  const framework = frameworkOf(folder)
  const { scripts = {} } = readPackageJson(folder)
  const start = expandScript(folder, procfileOf(folder).get('web') ?? scripts[startScriptName(folder) ?? ''] ?? '')
  const source = packageSource(await findSource(folder))
  const { root } = source
  const libraries = workspaceNeeds(source).slice(0, -1)
  const { range = '*' } = wantedNode([folder, root]) ?? {}
  const { paths } = await findSource(folder, folder)
  const ofLibraries = source.paths.filter((path) => libraries.some((each) => path.startsWith(`${each}/`)))
  const code = [...appCode(folder, paths), ...appCode(root, ofLibraries)]
  const [library] = libraries.filter((each) => migrationOf(join(root, each)))
  const dated = [folder, root].map((each) => datedPackage(each, 'node')).find(Boolean)
  const signs = codeSigns(code, codeOfServer(code, start))
  return {
    framework,
    runtimes: runtimesOf(folder),
    dependencies: dependencyNames(folder),
    drivers: new Map(
      [...libraries.map((each) => join(root, each)), folder].flatMap((each) => [...databaseDrivers(each)]),
    ),
    variables: appVariables(
      { folder, root, hasCommittedEnv: paths.includes('.env') },
      code,
      framework?.env?.['SPRING_PROFILES_ACTIVE'],
    ),
    inlinedVariables: inlinedVariables(code, dependencyNames(folder)),
    signs,
    python: runtimesOf(folder).includes('python') ? pythonFacts(folder, code, framework) : undefined,
    dataFolder: dataFolder(folder, code),
    migration:
      framework?.migration === undefined
        ? (migrationOf(folder) ??
          (library === undefined ? undefined : { advice: `Set "release" to the one in ${library}` }))
        : { command: framework.migration },
    scripts,
    isInWorkspace: root !== folder,
    holdsCode: (path) =>
      code.some(([file]) => file.startsWith(`${path}/`)) || names(folder, path).some((name) => name.endsWith('.sql')),
    packageManager: scriptRunner(root),
    startup: [start, ...shellScripts(folder, start.split(/\s+/))].join('\n'),
    datedPackage: dated && intersects(dated.version, range) ? dated : undefined,
    prismaProvider: prismaProvider(folder),
    followsNewestNode:
      has(folder, 'package.json') && [PINNED_NODE.version, '999.0.0'].every((version) => satisfies(version, range)),
  }
}

const NOT_A_PART =
  /^(node_modules|vendor|docs?|documentation|.*tests?|e2e|cypress|examples?|samples?|demos?|scripts|tools|mobile|src-tauri|android|ios|infra.*|deploy.*|docker|db|database|nginx|packages|lib|shared|common|public|static|assets|templates|dist|build)$/i

/** Lists the subfolders that have their own packages, and so may be separate parts of the application. */
export function partsBelow(folder: string): string[] {
  const nested = ['apps', 'services', 'src', ...(has(folder, 'frontend/package.json') ? [] : ['frontend'])].flatMap(
    (group) => names(folder, group).map((name) => `${group}/${name}`),
  )
  // The modules of a Java project are built together, and any folder of a PHP site may have an index.php.
  const own: Runtime[] = runtimesOf(folder).filter((runtime) => runtime === 'java' || runtime === 'php')
  const modules = workspaceModules(folder)
    .map((path) => pathFrom(folder, path))
    .filter((path) => !path.startsWith('.'))
  const parts = [...new Set([...names(folder, '.'), ...nested, ...modules])].filter(
    (path) =>
      // Some repositories call their React app "public".
      (!NOT_A_PART.test(basename(path)) || (path === 'public' && has(folder, 'public/public/index.html'))) &&
      ((otherLanguageOf(join(folder, path)) && !otherLanguageOf(folder)) ||
        runtimesOf(join(folder, path)).some(
          (runtime) =>
            !own.includes(runtime) &&
            (runtime !== 'node' || /ependencies"|"scripts"/.test(text(folder, `${path}/package.json`))),
        )),
  )
  return withoutBuiltIn(folder, parts)
}

/** Whether a folder's package.json only has tools, with which its scripts start the subfolders. */
export function runsOnlyParts(folder: string): boolean {
  const { dependencies = {}, devDependencies = {}, workspaces } = readPackageJson(folder)
  const isTool = (name: string): boolean => /^(concurrently|npm-run-all2?|nodemon|dotenv|cross-env|husky)$/.test(name)
  return (
    runtimesOf(folder).join() === 'node' &&
    !has(folder, 'pnpm-workspace.yaml') &&
    !workspaces &&
    !has(folder, 'Dockerfile') &&
    !has(folder, 'index.html') &&
    Object.keys(dependencies).every(isTool) &&
    !Object.keys(devDependencies).some((name) => /vite|webpack|astro|nuxt|next|eleventy|svelte/.test(name)) &&
    !/^node (?!\S*\/)/.test(readPackageJson(folder).scripts?.['start'] ?? '')
  )
}
