import { posix } from 'node:path'
import { has, names, text } from './project.ts'
import { settingOf } from './settings-files.ts'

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

function matches(source: string, pattern: RegExp): string[] {
  return Array.from(source.matchAll(pattern), ([, name = '']) => name)
}

/** Returns a Java project's build file, and those of its modules. */
function withModules(folder: string, file: string): string {
  const modules = has(folder, file) || has(folder, file.replace('build', 'settings')) ? names(folder, '.') : []
  return ['.', ...modules].map((module) => text(folder, `${module}/${file}`)).join('\n')
}

/** Lists the packages that the app in a folder needs in production, in any language and in lower case. */
export function dependencyNames(folder: string): string[] {
  const keysIn = (file: string, path: string): string[] => Object.keys(settingOf(folder, file, path) ?? {})
  const [npm, development] = [keysIn('package.json', 'dependencies'), keysIn('package.json', 'devDependencies')]
  const python = [requirementsOf(folder), settingOf(folder, 'pyproject.toml', 'project.dependencies')].flat().join('\n')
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
    ...matches(text(folder, 'go.mod'), /^(?:require|\s)\s*(\S+) v\S+\s*$/gm),
    ...(text(folder, 'pom.xml')
      ? matches(
          withModules(folder, 'pom.xml').replaceAll(/<!--.*?-->/gs, ''),
          /<artifactId>([\w.-]+)<\/artifactId>(?!\s*(?:<version>[^<]*<\/version>\s*)?<scope>test)/g,
        )
      : matches(
          withModules(folder, 'build.gradle') + withModules(folder, 'build.gradle.kts'),
          /^[ \t]*(?!test)\w+[ (]+["'][\w.-]+:([\w.-]+)/gm,
        )),
  ].map((name) => name.toLowerCase())
}
