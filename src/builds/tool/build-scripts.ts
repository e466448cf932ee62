/* Finds the commands and scripts that a build is known to run. */
import { join, posix } from 'node:path'
import type { BuildCommand } from '../../bundles/contract/build.ts'
import { text } from '../detect/project.ts'
import { readPackageJson } from '../packing/installed-packages.ts'
import { buildCommands } from './commands.ts'
import type { BuildSourceFiles } from './source-files.ts'

const TOOL_SCRIPT =
  /(?:^|\/)(?:(?:vite|tsup|postcss|tailwind|prisma|webpack|babel)\.config|\.pnpmfile|\.postcssrc)\.[cm]?[jt]s$/
const INSTALL_SCRIPTS = ['install', 'prepare', 'prepublish']

export interface OwnCommands {
  install?: string | false | undefined
  command?: string | false | undefined
}

/**
 * Returns the text of each command and script.
 * @param own commands that replace the detected ones; false for none
 */
export function buildScripts(source: BuildSourceFiles, own: OwnCommands): string[] {
  const { folder, paths } = source
  const walk = new BuildWalk(source)
  for (const line of [own.install, own.command]) if (line) walk.command({ line, folder })
  if (own.command === undefined) for (const command of buildCommands(source).build) walk.command(command)

  for (const path of paths) {
    if (TOOL_SCRIPT.test(path)) walk.module(path)
    if (posix.basename(path) === 'package.json')
      for (const name of INSTALL_SCRIPTS) walk.script(name, posix.dirname(path))
  }
  return walk.texts
}

/** Follows a build's commands through the scripts of package.json, shell scripts and imports. */
class BuildWalk {
  readonly texts: string[] = []
  readonly #root: string
  readonly #paths: ReadonlySet<string>
  readonly #seen = new Set<string>()

  constructor({ root, paths }: BuildSourceFiles) {
    this.#root = root
    this.#paths = new Set(paths)
  }

  command({ line, folder }: BuildCommand): void {
    if (!this.#isNew(`${folder}$ ${line}`)) return
    this.texts.push(line)
    for (const part of line.replaceAll(/^\s*#.*/gm, '').split(/(?<!>)&|[|;\n`]|\$\(/)) {
      const simple = part.trim().replace(/^(?:(?:\w+=\S*|npx|cross-env)(?: +|$))*/, '')
      const [, script] = /^(?:npm|pnpm|yarn|bun) run ([\w:.-]+)$/.exec(simple) ?? []
      const [, program, file = ''] = /^(node|tsx|sh|bash) ([\w.][\w./-]*)(?: |$)/.exec(simple) ?? []
      const path = posix.join(folder, file)
      if (script !== undefined) this.script(script, folder)
      else if (program === 'node' || program === 'tsx') this.module(path)
      else if (program && this.#paths.has(path)) this.command({ line: text(this.#root, path), folder })
    }
  }

  script(name: string, folder: string): void {
    const { scripts } = readPackageJson(join(this.#root, folder))
    for (const line of ['pre', '', 'post'].map((when) => scripts?.[when + name]))
      if (typeof line === 'string') this.command({ line, folder })
  }

  module(written: string): void {
    const candidates = ['', '.js', '.ts', '/index.js', '/index.ts'].map((ending) => written + ending)
    const path = [...candidates, written.replace(/js$/, 'ts')].find((each) => this.#paths.has(each))
    if (path === undefined || !this.#isNew(path)) return
    const code = text(this.#root, path)
    this.texts.push(code)
    for (const [, called, imported] of code.matchAll(
      /\b(?:require|import)\((?:\s*["']([^"'\n]+)["']\s*\))?|\b(?:from|import) *["']([^"'\n]+)["']/g,
    )) {
      const name = called ?? imported ?? ''
      if (name.startsWith('.')) this.module(posix.join(path, '..', name))
    }
  }

  #isNew(key: string): boolean {
    return this.#seen.size < this.#seen.add(key).size
  }
}
