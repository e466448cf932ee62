/* Finds the code generators that a JavaScript package declares, but that its own build does not run. */
import { join, posix } from 'node:path'
import { BUILD_NOTE_PREFIX, type BuildCommand } from '../../bundles/contract/build.ts'
import { appCode } from '../detect/app-code.ts'
import { prismaProvider } from '../detect/prisma.ts'
import { matches } from '../detect/project.ts'
import { readPackageJson } from '../packing/installed-packages.ts'
import type { BuildSourceFiles } from './source-files.ts'

const GENERATOR_NAME = /^(?!pre|post)([\w-]+:)?(codegen|generate|gen)([:-][\w-]+)?$/
/** Scripts of that name that write pages, migrations, keys or new files for a developer, or that never exit. */
const NO_CODE_GENERATOR =
  /\b(nux[ti]|hexo|prisma|drizzle-kit|typeorm|migrations?|seed|keys?|plop|hygen|turbo|ng|nest|playwright|watch|localhost)\b/
const AUTOMATIC_SCRIPTS = ['preinstall', 'postinstall', 'prepare', 'prebuild', 'build', 'postbuild']
const OWN_IMPORT = /\b(?:from|import|require) *\(?["']((?:\.\.?|[@~])\/[^"'?\n]+)/g
/** What frameworks and compilers write by themselves. */
const BUILD_OUTPUT = /\b(dist|build|node_modules|prisma|routeTree)\b|[$+]types|(^|\/)\.\w/
const GENERATORS_MAX = 4

/** Returns the commands that come before the script "build" of one package of the source. */
export function generatorCommands(source: BuildSourceFiles, folder: string, manager: string): BuildCommand[] {
  const absolute = join(source.root, folder)
  const { scripts = {}, dependencies, devDependencies } = readPackageJson(absolute)
  const automatic = AUTOMATIC_SCRIPTS.map((name) => scripts[name]).join('\n')
  const lines: string[] = []

  const hasPrisma = 'prisma' in { ...dependencies, ...devDependencies } && prismaProvider(absolute) !== undefined
  if (hasPrisma && !automatic.includes('generate')) lines.push('npx prisma generate')

  const declared = Object.entries(scripts).filter(
    ([name, line]) => GENERATOR_NAME.test(name) && !NO_CODE_GENERATOR.test(`${name} ${line}`),
  )
  const isCalled = declared.some(([name, line]) => automatic.includes(name) || automatic.includes(line))
  if (declared.length > 0 && !isCalled && importsMissingFile(source, folder))
    lines.push(...declared.slice(0, GENERATORS_MAX).map(([name]) => `${manager} run ${name}`))

  // That the app needs a generator is a guess, so its failure must not stop a build that works without it.
  const warning = `echo '${BUILD_NOTE_PREFIX}Warning: a code generator failed, so files may be missing. See the log of the build'`
  return lines.map((line) => ({ line: `${line} || ${warning}`, folder }))
}

/** Generated files that are committed need no generator. */
function importsMissingFile({ root, paths }: BuildSourceFiles, folder: string): boolean {
  const own = paths.map((path) => posix.relative(folder, path)).filter((path) => !path.startsWith('../'))
  const modules = new Set(
    own.flatMap((path) => [path, withoutExtension(path), withoutExtension(path).replace(/\/?index$/, '') || '.']),
  )

  const isMissing = (file: string, name: string): boolean => {
    const bases = name.startsWith('.') ? [posix.dirname(file)] : ['.', 'src', 'app']
    const candidates = bases.map((base) => posix.join(base, name.replace(/^[@~]/, '.'), '.'))
    return !candidates.some((path) => path.startsWith('..') || modules.has(path) || modules.has(withoutExtension(path)))
  }

  return appCode(join(root, folder), own).some(([file, code]) =>
    matches(code, OWN_IMPORT).some((name) => !BUILD_OUTPUT.test(name) && isMissing(file, name)),
  )
}

function withoutExtension(path: string): string {
  return path.replace(/(\.d)?\.([cm]?[jt]sx?|json|vue)$/, '')
}
