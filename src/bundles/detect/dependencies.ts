import { posix } from 'node:path'
import { text } from './project.ts'
import { settingOf } from './settings-files.ts'

/** These frameworks bundle their server, so their projects list its packages under devDependencies. */
const BUNDLERS = ['@sveltejs/kit', 'nuxt', 'astro', 'nitropack']
const INCLUDES_MAX = 16

/** Lists the packages that the app in a folder needs in production, in any language and in lower case. */
export function dependencyNames(folder: string): string[] {
  const keysIn = (file: string, path: string): string[] => Object.keys(settingOf(folder, file, path) ?? {})
  const matches = (source: string, pattern: RegExp): string[] =>
    Array.from(source.matchAll(pattern), ([, name = '']) => name)
  const [npm, development] = [keysIn('package.json', 'dependencies'), keysIn('package.json', 'devDependencies')]
  const files = new Set(['requirements.txt'])
  for (const file of files)
    for (const included of files.size < INCLUDES_MAX
      ? matches(text(folder, file), /^(?:-r|--requirement)[ =]*(\S+)/gm)
      : [])
      files.add(posix.join(posix.dirname(file), included))
  const python = [
    ...Array.from(files, (file) => text(folder, file)),
    settingOf(folder, 'pyproject.toml', 'project.dependencies'),
  ]
    .flat()
    .join('\n')
  const gems = text(folder, 'Gemfile').replaceAll(/^group(?: +:(?:development|test),?)+ do$.*?^end/gms, '')
  return [
    ...npm,
    ...([...npm, ...development].some((name) => BUNDLERS.includes(name)) ? development : []),
    ...matches(python, /^([\w-]+)/gm),
    ...matches(python, /^celery\[(\w+)/gim),
    ...keysIn('pyproject.toml', 'tool.poetry.dependencies'),
    ...keysIn('Pipfile', 'packages'),
    ...keysIn('composer.json', 'require'),
    ...matches(gems, /^[ \t]*gem ["']([\w-]+)(?!.*group.*(?:development|test))/gm),
    ...matches(text(folder, 'go.mod'), /^(?:require|\s)\s*(\S+) v\S+\s*$/gm),
    ...(text(folder, 'pom.xml')
      ? matches(
          text(folder, 'pom.xml').replaceAll(/<!--.*?-->/gs, ''),
          /<artifactId>([\w.-]+)<\/artifactId>(?!\s*(?:<version>[^<]*<\/version>\s*)?<scope>test)/g,
        )
      : matches(
          text(folder, 'build.gradle') + text(folder, 'build.gradle.kts'),
          /^[ \t]*(?!test)\w+[ (]+["'][\w.-]+:([\w.-]+)/gm,
        )),
  ].map((name) => name.toLowerCase())
}
