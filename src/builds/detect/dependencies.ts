import { posix } from 'node:path'
import { has, matches, names, text } from './project.ts'
import { settingOf } from './settings-files.ts'
import { javaLibraries, javaParents, javaRoot } from '../workspaces/java-modules.ts'
import { pathFrom } from '../workspaces/repository.ts'

/** These frameworks bundle their server, so their projects list its packages under devDependencies. */
const BUNDLERS = ['@sveltejs/kit', 'nuxt', 'astro', 'nitropack']
const INCLUDES_MAX = 16

/** Returns the list of packages for pip. A Django project may have one for each environment. */
export function requirementsFile(folder: string): string | undefined {
  const split = has(folder, 'manage.py') ? ['production', 'prod', 'base'] : []
  return ['requirements.txt', ...split.map((name) => `requirements/${name}.txt`)].find((file) => has(folder, file))
}

/** Returns the text of that list, and of those that it includes. */
export function requirementsOf(folder: string): string {
  const files = new Set([requirementsFile(folder) ?? ''])
  for (const file of files)
    for (const included of files.size < INCLUDES_MAX
      ? matches(text(folder, file), /^(?:-r|--requirement)[ =]*(\S+)/gm)
      : [])
      files.add(posix.join(posix.dirname(file), included))
  return Array.from(files, (file) => text(folder, file)).join('\n')
}

/** Until someone runs `go mod tidy`, go.mod also marks modules as indirect that the main package imports. */
function goDependencies(folder: string): string[] {
  const source = text(folder, 'go.mod')
  const main = ['main.go', 'cmd/main.go'].map((file) => text(folder, file)).join('\n')
  const indirect = matches(source, /^(?:require|\s)\s*(\S+) v\S+ +\/\/ indirect/gm)
  return [
    ...matches(source, /^(?:require|\s)\s*(\S+) v\S+\s*$/gm),
    ...indirect.filter((name) => main.includes(`"${name}`)),
  ]
}

/** Returns the folders of a Java project and of its modules, or those of a module with its libraries and parents. */
export function javaModules(folder: string): string[] {
  const isModule = (path: string): boolean =>
    names(folder, path).some((name) => /^(pom\.xml|(build|settings)\.gradle(\.kts)?)$/.test(name))
  if (!isModule('.')) return []
  const top = names(folder, '.').filter((name) => name !== 'node_modules')
  const below = top.flatMap((group) => names(folder, group).map((name) => `${group}/${name}`))
  const outer = [...javaLibraries(folder), ...javaParents(folder)].map((path) => pathFrom(folder, path))
  return ['.', ...top, ...below, ...outer].filter(isModule)
}

/** A parent also manages the versions of packages that only its other modules use. */
function usedPom(folder: string, module: string): string {
  const pom = text(folder, `${module}/pom.xml`)
  return module.startsWith('..') ? pom.replace(/<dependencyManagement>.*?<\/dependencyManagement>/s, '') : pom
}

/** Returns what Gradle's files name directly, and through the version catalog. */
function gradleDependencies(folder: string, modules: readonly string[]): string[] {
  const source = modules
    .flatMap((module) => ['', '.kts'].map((end) => text(folder, `${module}/build.gradle${end}`)))
    .join('\n')
  const catalog = text(javaRoot(folder), 'gradle/libs.versions.toml')
  const aliases = matches(source, /^[ \t]*(?!test)\w+[ (]+(?:rootProject\.)?libs\.([\w.]+)/gm).map(
    (alias) =>
      new RegExp(String.raw`^${alias.replaceAll('.', '[._-]')} *=.*?(?:"[\w.-]+:|name *= *")([\w.-]+)`, 'm').exec(
        catalog,
      )?.[1],
  )
  return [
    ...matches(source, /^[ \t]*(?!test)\w+[ (]+["'][\w.-]+:([\w.-]+)/gm),
    ...aliases.filter((name) => name !== undefined),
  ]
}

/** Lists the packages that the app in a folder needs in production, in any language and in lower case. */
export function dependencyNames(folder: string): string[] {
  const keysIn = (file: string, path: string): string[] => Object.keys(settingOf(folder, file, path) ?? {})
  const npm = keysIn('package.json', 'dependencies')
  const development = keysIn('package.json', 'devDependencies')
  const python = [requirementsOf(folder), settingOf(folder, 'pyproject.toml', 'project.dependencies')].flat().join('\n')
  const modules = javaModules(folder)
  const gems = text(folder, 'Gemfile').replaceAll(/^group(?: +:(?:development|test),?)+ do$.*?^end/gms, '')
  return [
    ...npm,
    ...([...npm, ...development].some((name) => BUNDLERS.includes(name)) ? development : []),
    ...matches(python, /^([\w-]+)/gm).map((name) => name.replaceAll('_', '-')),
    ...matches(python, /^celery\[(\w+)/gim),
    ...keysIn('pyproject.toml', 'tool.poetry.dependencies'),
    ...keysIn('Pipfile', 'packages'),
    ...keysIn('composer.json', 'require'),
    ...matches(gems, /^[ \t]*gem ["']([\w-]+)(?!.*group.*(?:development|test))/gm),
    ...goDependencies(folder),
    ...matches(text(folder, 'mix.exs').replaceAll(/#.*/g, ''), /\{:(\w+),(?![^}]*only: *\[?:(?:dev|test))/g),
    ...(text(folder, 'pom.xml')
      ? matches(
          modules
            .map((module) => usedPom(folder, module))
            .join('\n')
            .replaceAll(/<!--.*?-->/gs, ''),
          /<artifactId>([\w.-]+)<\/artifactId>(?!\s*(?:<version>[^<]*<\/version>\s*)?<scope>test)/g,
        )
      : gradleDependencies(folder, modules)),
  ].map((name) => name.toLowerCase())
}
