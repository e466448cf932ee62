/* Builds the scripts and stylesheets of a Go or Java server, unless they are in its source. */
import { join, posix } from 'node:path'
import { isAtOrBelow } from '../../base/system/is-within.ts'
import type { BuildCommand } from '../../bundles/contract/build.ts'
import { goCode, taskText } from '../detect/go-code.ts'
import { statsOf, text } from '../detect/project.ts'
import { scriptRunner } from '../tool/javascript-commands.ts'
import { packageCommands } from '../tool/package-commands.ts'
import { type BuildSourceFiles, packageSource, pathsIn } from '../tool/source-files.ts'
import { pathFrom } from '../workspaces/repository.ts'
import { type EmbeddedFrontend, frontendsOf } from './frontends.ts'

export interface AssetBuild {
  /** They need Node.js. */
  commands: BuildCommand[]
  /** What they write, relative to the service's folder. */
  outputs: string[]
}

const STYLESHEETS_MAX = 8
/** The plugins that Tailwind's standalone program has built in, and daisyUI, which a popular variant of it adds. */
const TAILWIND_PLUGIN = /(?<=["'])(@tailwindcss\/(forms|typography|aspect-ratio|container-queries)|daisyui)(?=["'])/g

export function assetBuild(source: BuildSourceFiles): AssetBuild {
  const server = join(source.root, source.folder)
  const commands: BuildCommand[] = []
  const outputs: string[] = []

  for (const frontend of frontendsOf(server)) {
    const missing = frontend.outputs.map((path) => pathFrom(server, path)).filter((path) => isMissing(source, path))
    if (missing.length > 0) commands.push(...frontendCommands(source, frontend))
    outputs.push(...missing)
  }

  for (const { input, output } of tailwindCalls(source)) {
    if (!isMissing(source, output) || outputs.includes(output)) continue
    commands.push({ line: tailwindCommand(server, input, output), folder: source.folder })
    outputs.push(output)
  }

  return { commands, outputs }
}

/** `go:embed` refuses an empty folder, so repositories keep a placeholder there, often an index.html. */
function isMissing({ root, folder, paths }: BuildSourceFiles, output: string): boolean {
  const top = posix.join(folder, output)
  if (paths.includes(top)) return statsOf(root, top)?.size === 0
  return !paths.some((path) => isAtOrBelow(path, top) && /\.(m?js|css)$/.test(path))
}

function frontendCommands(source: BuildSourceFiles, { folder: absolute, script }: EmbeddedFrontend): BuildCommand[] {
  const folder = pathFrom(source.root, absolute).replace(/^\.$/, '')
  if (!source.paths.includes(posix.join(folder, 'package.json'))) return []

  const ofPackage = { ...source, folder }
  const { install = [], build = [] } = packageCommands(ofPackage) ?? {}
  const run = { line: `${scriptRunner(packageSource(ofPackage).root)} run ${script}`, folder }

  // Every build installs the packages of the service's own folder, and runs its script "build".
  if (folder === source.folder) return script === 'build' ? [] : [run]
  return [...install, ...(script === 'build' ? build : [run])]
}

/** Finds the calls of Tailwind in a Makefile or the like, in `go:generate`, and in scripts that only watch. */
function tailwindCalls(source: BuildSourceFiles): { input: string; output: string }[] {
  const server = join(source.root, source.folder)
  const paths = pathsIn(source)
  const texts = [['.', `${taskText(server)}\n${text(server, 'package.json')}`] as const, ...goCode(server, paths)]

  const calls = texts.flatMap(([file, content]) =>
    (content.match(/tailwind.* (-o|--output)[ =].*/gi) ?? []).flatMap((call) => {
      const [input, output] = [/ (?:-i|--input)[ =]([\w./-]+\.css)/, / (?:-o|--output)[ =]([\w./-]+\.css)/]
        .map((option) => option.exec(call)?.[1])
        .map((path) => path && posix.join(posix.dirname(file), path))
      return input && output && paths.includes(input) ? { input, output } : []
    }),
  )
  return calls.slice(0, STYLESHEETS_MAX)
}

function tailwindCommand(server: string, input: string, output: string): string {
  const call = `tailwindcss -i ${input} -o ${output} --minify`
  const stylesheet = text(server, input)
  const isVersion3 = /@tailwind |tailwindcss\/base/.test(stylesheet)
  const program = isVersion3 ? 'tailwindcss' : '@tailwindcss/cli'
  if (text(server, 'package.json').includes(`"${program}":`)) return `npx ${call}`

  const plugins = (stylesheet + text(server, 'tailwind.config.js')).match(TAILWIND_PLUGIN) ?? []
  const packages = isVersion3
    ? ['tailwindcss@3', ...plugins.map((name) => name.replace('daisyui', 'daisyui@4'))]
    : ['@tailwindcss/cli@4', ...plugins]
  const options = [...new Set(packages)].map((name) => `-p ${name}`).join(' ')
  // npx keeps the packages in its cache, where the stylesheet's imports have to find them.
  return `npx --yes --prefer-offline ${options} -c 'NODE_PATH=$(dirname "$(command -v tailwindcss)")/.. ${call}'`
}
