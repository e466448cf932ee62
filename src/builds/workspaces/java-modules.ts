/* Reads how the modules of a Maven or Gradle project belong together. All folders are absolute paths. */
import { basename, join, resolve } from 'node:path'
import { filesBelow, has, matches, text } from '../detect/project.ts'
import { foldersAbove } from './repository.ts'

const MODULES_MAX = 256
const STARTS_SERVER =
  /[@.]SpringBootApplication\b|\b(SpringApplication\.run|Micronaut\.run|(Javalin|HttpServer)\.create|embeddedServer)\(/
/** A path that leaves a module, as for a frontend, an API's schema or `includeBuild`. */
const OUTER_PATH = /(?:[>"']|[dD]ir\}?\/)((?:\.\.\/)+\w[\w./-]*)/g

/** Lists what a module's build needs besides the module. */
export function javaSiblings(folder: string): string[] {
  const pom = pomOf(folder).replace(/<parent>.*?<\/parent>/s, '')
  const named = matches(pom + gradleFile(folder, 'build') + gradleFile(folder, 'settings'), OUTER_PATH)
  const parents = mavenParents(folder).flatMap((parent) => [join(parent, 'pom.xml'), join(parent, '.mvn')])
  return [javaRoot(folder), ...parents, ...named.map((path) => resolve(folder, path))]
}

/** Returns the folder from which Maven or Gradle has to build a module. */
export function javaRoot(folder: string): string {
  return (has(folder, 'pom.xml') ? mavenRoot(folder) : gradleRoot(folder)) ?? folder
}

/** Lists the projects from which a module inherits its settings, the nearest first. */
export function javaParents(folder: string): string[] {
  if (has(folder, 'pom.xml')) return mavenParents(folder)

  const root = javaRoot(folder)
  return root === folder ? [] : [root]
}

/** Lists the modules of its project that a module depends on, directly or not. */
export function javaLibraries(folder: string): string[] {
  const root = javaRoot(folder)
  const modules = root === folder ? [] : modulesOf(root)
  return reachableFrom(folder, (each) => directDependencies(each, modules))
}

/** Lists the modules of a project that can be started, unless it is a program itself. */
export function javaPrograms(root: string): string[] {
  const modules = modulesOf(root)
  if (modules.length === 0 || isJavaProgram(root)) return []

  const programs = modules.filter(isJavaProgram)
  const libraries = programs.flatMap((each) => directDependencies(each, programs))
  return programs.filter((each) => !libraries.includes(each))
}

export function isJavaProgram(folder: string): boolean {
  const sources = join(folder, 'src/main')
  const buildFile = javaBuildFile(folder)
  if (has(sources, '.') && /quarkus-maven-plugin|["']io\.quarkus["']|main-?Class/i.test(buildFile)) return true

  return filesBelow(sources, /\.(java|kt)$/).some((path) => STARTS_SERVER.test(text(sources, path)))
}

/** Returns the text of pom.xml or build.gradle, without comments. */
export function javaBuildFile(folder: string): string {
  return pomOf(folder) || gradleFile(folder, 'build')
}

function mavenRoot(folder: string): string | undefined {
  const parents = mavenParents(folder)
  const root = [...parents, ...foldersAbove(folder)].findLast((each) => modulesOf(each).includes(folder))
  if (root === undefined) return undefined

  // A project may merely collect independent apps.
  const isIndependent = parents.length === 0 && directDependencies(folder, modulesOf(root)).length === 0
  return isIndependent ? undefined : root
}

function gradleRoot(folder: string): string | undefined {
  if (!has(folder, 'build.gradle') && !has(folder, 'build.gradle.kts')) return undefined

  const root = [folder, ...foldersAbove(folder)].find((each) => gradleFile(each, 'settings') !== '')
  return root !== undefined && modulesOf(root).includes(folder) ? root : undefined
}

/** Lists the parents whose pom.xml is on disk, the nearest first. */
function mavenParents(folder: string): string[] {
  return reachableFrom(folder, (child) => {
    const parent = /<parent\b(?:\s*\/>|.*?<\/parent>)/s.exec(pomOf(child))?.[0]
    if (parent === undefined) return []

    const written = /<relativePath>\s*([^<\s]+)/.exec(parent)?.[1] ?? '..'
    const path = resolve(child, written.replace(/pom\.xml$/, ''))
    const [name] = artifactsIn(parent)
    return has(path, 'pom.xml') && (name === undefined || name === artifactOf(path)) ? [path] : []
  })
}

/** Lists the modules that a project declares, at any depth. */
function modulesOf(root: string): string[] {
  if (has(root, 'pom.xml')) {
    return reachableFrom(root, (folder) =>
      matches(pomOf(folder), /<(?:module|subproject)>\s*([^<\s]+)/g).map((path) => resolve(folder, path)),
    )
  }

  // Settings are a program. Any string in them that names a folder with a build file is taken for a module.
  const settings = gradleFile(root, 'settings').replaceAll(/\bincludeBuild.*/g, '')
  const folders = matches(settings, /["'](?::|\$\{?rootDir\}?\/)?(\w[\w.:/-]*)["']/g)
    .slice(0, MODULES_MAX)
    .map((name) => resolve(root, name.replaceAll(':', '/')))
  return [...new Set(folders)].filter((path) => has(path, 'build.gradle') || has(path, 'build.gradle.kts'))
}

function directDependencies(folder: string, modules: readonly string[]): string[] {
  const others = modules.filter((each) => each !== folder)
  if (has(folder, 'pom.xml')) {
    const artifacts = artifactsIn(pomOf(folder).replace(/<dependencyManagement>.*?<\/dependencyManagement>/s, ''))
    return others.filter((each) => artifacts.includes(artifactOf(each) ?? ''))
  }

  // Gradle also writes the module data-access as projects.dataAccess.
  const simplified = (name: string): string => name.replaceAll(/.*[:.]|[-_]/g, '').toLowerCase()
  const named = matches(gradleFile(folder, 'build'), /\bproject(?:s\.|\([^"'\n]*["'])([\w.:-]+)/g).map(simplified)
  return others.filter((each) => named.includes(simplified(basename(each))))
}

/** Follows references, which may form a cycle. @returns what it has reached, without the start */
function reachableFrom(start: string, next: (folder: string) => string[]): string[] {
  const found = new Set([start])
  for (const folder of found) {
    for (const each of next(folder).slice(0, MODULES_MAX - found.size)) found.add(each)
  }
  return [...found].slice(1)
}

function artifactOf(folder: string): string | undefined {
  return artifactsIn(pomOf(folder).replaceAll(/<(parent|dependencies|build)>.*?<\/\1>/gs, ''))[0]
}

function artifactsIn(pom: string): string[] {
  return matches(pom, /<artifactId>\s*([^<\s]+)/g)
}

function pomOf(folder: string): string {
  return text(folder, 'pom.xml').replaceAll(/<!--.*?-->/gs, '')
}

function gradleFile(folder: string, name: 'build' | 'settings'): string {
  const source = text(folder, `${name}.gradle`) + text(folder, `${name}.gradle.kts`)
  return source.replaceAll(/^[ \t]*\/\/.*/gm, '')
}
