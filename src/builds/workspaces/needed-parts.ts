/*
 * Finds the parts of a JavaScript workspace that one of its services needs when it runs. A part is a package, or a file or
 * folder beside the packages. What only a build needs does not have to be found, because a build's reads are tracked.
 */
import { join, posix } from 'node:path'
import { ownValue } from '../../base/json/own-value.ts'
import { isAtOrBelow } from '../../base/system/is-within.ts'
import { matches, text } from '../detect/project.ts'
import { dependenciesOf, readPackageJson } from '../packing/installed-packages.ts'
import { referencedEntries, searchedCode } from '../tool/referenced-entries.ts'
import { type BuildSourceFiles, workspacePackages } from '../tool/source-files.ts'

/** Finds `../../` and the names after it, in `../../lib/a.js` and in `join('..', '..', 'lib', 'a.js')`. */
const RELATIVE_PATH =
  /(?<!\.)((?:\.\.(?![.\w])[/\\,+\s"'`]{0,16})+)(?=((?:[^/\\,;:|&<>()\s"'`]{1,255}[/\\,\s"'`]{0,16}){0,6}))/g
const PACKAGE_NAME =
  /(?:\b(?:from|import|require|resolve)\s*\(?\s*["'`]|node_modules\/|"(?:workspace|npm):|["'`](?=@))((?:@[\w.-]+\/)?[\w.-]+)/g
const SCRIPT = /\.([cm]?[jt]sx?|sh)$/
/** A command that may run the scripts of any package. */
const RUNS_OTHER_PACKAGES =
  /\b(npm|pnpm|yarn|bun)\b[^&|;\n]* (-[wrCF]|-ws|--(recursive|workspace|filter|prefix|dir|cwd)\S*|workspaces?)(\s|$)|\b(turbo|nx|lerna) |\bcd [./]*\.\.\/?(\s|;|$)/m

/**
 * Returns the other files of the workspace, by part. If in doubt, a part counts as needed.
 * @param workspace its `root` is that of the workspace
 * @param commands what the service runs after its build, and its settings
 */
export function unneededParts(workspace: BuildSourceFiles, commands: readonly string[]): Map<string, string[]> {
  const { scripts = {} } = readPackageJson(join(workspace.root, workspace.folder))
  const lines = new Set(['start', ...commands])
  // The loop also visits the scripts that it adds.
  for (const line of lines) {
    if (RUNS_OTHER_PACKAGES.test(line)) return new Map()
    const names = line.split(/[^\w:.-]+/).flatMap((word) => [`pre${word}`, word, `post${word}`])
    for (const name of names) lines.add(ownValue(scripts, name) ?? '')
  }

  return new PartSearch(workspace).unneeded(commands)
}

class PartSearch {
  readonly #workspace: BuildSourceFiles
  /** The folder of each package, by its name. */
  readonly #packages = new Map<string, string>()
  /** The folders that contain packages, including the root. */
  readonly #parents = new Set<string>([''])
  readonly #filesByPart: Map<string, string[]>
  /** All files and folders, with and without their extensions. */
  readonly #existing: Set<string>
  /** Finds `apps/api` in `join(root, 'apps/api/public')`. A single name would match too many strings. */
  readonly #wholePath: RegExp
  readonly #needed = new Set<string>()

  constructor(workspace: BuildSourceFiles) {
    this.#workspace = workspace
    for (const folder of workspacePackages(workspace)) {
      this.#packages.set(readPackageJson(join(workspace.root, folder)).name ?? folder, folder)
      for (const parent of prefixesOf(folder).slice(0, -1)) this.#parents.add(parent)
    }

    const partOf = (path: string): string => prefixesOf(path).find((each) => !this.#parents.has(each)) ?? path
    this.#filesByPart = Map.groupBy(workspace.paths, partOf)
    this.#existing = new Set(workspace.paths.flatMap((path) => [...prefixesOf(path), withoutExtension(path)]))

    const nested = [...this.#filesByPart.keys()].filter((part) => part.includes('/')).map((part) => RegExp.escape(part))
    this.#wholePath = new RegExp(`(${nested.join('|') || '(?!)'})(?![\\w-])`, 'g')
  }

  unneeded(commands: readonly string[]): Map<string, string[]> {
    const { root, folder, paths } = this.#workspace
    for (const path of [folder, '.yarn']) this.#need(path)
    this.#needDependencies('')
    for (const command of commands) this.#search(command, `${folder}/`)

    // A TypeScript service is packed with what its path aliases lead to.
    for (const path of paths.filter((each) => /^[jt]sconfig[^/]*\.json$/.test(each))) {
      const aliases = matches(text(root, path), /"(?:paths|extends)"(\s*:\s*(?:\{[^}]*|\[[^\]]*|"[^"]*"))/g).join('\n')
      for (const target of matches(aliases, /[[,:]\s*"([^"]+)"(?!\s*:)/g)) this.#needPath(target.split('/'))
    }

    // The loop also visits the parts that it adds.
    for (const part of this.#needed) if (!this.#isFile(part) || SCRIPT.test(part)) this.#follow(part)

    // Any tool may read the files above the packages, such as .env or tsconfig.json.
    const isNeeded = (part: string): boolean => this.#needed.has(part) || (this.#isFile(part) && !part.endsWith('.md'))
    return new Map(this.#filesByPart.entries().filter(([part]) => !isNeeded(part)))
  }

  #isFile(part: string): boolean {
    return this.#filesByPart.get(part)?.[0] === part
  }

  #need(path: string): void {
    for (const part of this.#filesByPart.keys()) if (isAtOrBelow(part, path)) this.#needed.add(part)
    if (this.#parents.has(path) && path !== '') this.#needDependencies(path)
  }

  #needPackage(name: string): void {
    const folder = this.#packages.get(name)
    this.#packages.delete(name)
    if (folder !== undefined) this.#need(folder)
    // With `baseUrl`, an import may begin with a folder's name.
    else if (this.#filesByPart.has(name)) this.#needed.add(name)
  }

  #needDependencies(folder: string): void {
    const described = readPackageJson(join(this.#workspace.root, folder))
    for (const name of [...dependenciesOf(described), ...Object.keys(described.devDependencies ?? {})])
      this.#needPackage(name)
  }

  /** Needs what the names lead to from any folder above the packages. @returns whether they lead anywhere */
  #needPath(names: readonly string[]): boolean {
    const isPart = (part: string, path: string): boolean =>
      part === path || (SCRIPT.test(part) && withoutExtension(part) === withoutExtension(path))

    const found = [...this.#parents].flatMap((parent) => {
      let at = parent
      for (const name of names) {
        const next = posix.join(at, name === '.' ? '' : name).replace(/^\.$/, '')
        if (!this.#parents.has(next)) {
          at = this.#filesByPart.keys().find((part) => isPart(part, next)) ?? at
          break
        }
        at = next
      }
      return at === parent ? [] : at
    })
    for (const path of found) this.#need(path)
    return found.length > 0
  }

  #follow(part: string): void {
    const { root } = this.#workspace
    this.#needDependencies(part)

    const files = (this.#filesByPart.get(part) ?? []).filter((path) => !path.endsWith('.md'))
    const unresolved = files.filter((path) => !this.#search(searchedCode(join(root, path)), path))
    if (unresolved.length === 0) return

    // The code computes a path out of its folder, which any of its strings may complete.
    const absolute = files.map((path) => join(root, path))
    for (const other of referencedEntries([...this.#filesByPart.keys()], absolute)) this.#needed.add(other)
  }

  /** Needs the packages and paths that some code names. @returns false if it has a path to an unknown place outside its part */
  #search(code: string, file: string): boolean {
    for (const name of matches(code, PACKAGE_NAME)) this.#needPackage(name)
    for (const part of matches(code, this.#wholePath)) this.#need(part)

    let isResolved = true
    for (const [, climb = '', rest = ''] of code.matchAll(RELATIVE_PATH)) {
      const names = rest.split(/[/\\,\s"'`]+/)
      const [first = ''] = names
      const reached = posix.join(`${file}_`, ...climb.split('..').map(() => '..'))
      const staysInside = reached !== '.' && !reached.startsWith('..') && !this.#parents.has(reached)
      if (staysInside && this.#existing.has(withoutExtension(posix.join(reached, first)))) continue

      // Compiled code may be at another depth than its source, so the names count wherever they fit.
      if (!this.#needPath(names) && !staysInside && !/^(node_modules$|\.)/.test(first)) isResolved = false
    }
    return isResolved
  }
}

function prefixesOf(path: string): string[] {
  return path.split('/').map((_, index, names) => names.slice(0, index + 1).join('/'))
}

function withoutExtension(path: string): string {
  return path.replace(/(?<=[^/])\.\w+$/, '')
}
