import { execFileSync, spawnSync } from 'node:child_process'
import { copyFileSync, existsSync, mkdirSync, rmSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { clean, gtr, satisfies, subset, validRange } from 'semver'
import { RUNTIME_PROGRAMS } from '../../service/index.ts'
import { pinProblem, type Runtime, runtimePins, RUNTIMES, runtimesOf } from '../detect/runtime-pins.ts'
import { BUILD_NOTE_PREFIX } from '../../bundles/contract/build.ts'
import { NPM_CA } from './download-settings.ts'

/** @throws {Error} if the node's runtime is not the version that the app asks for. The command that needs a missing one reports it */
export function checkRuntimes(folder: string, versionOf = installedVersion): void {
  for (const runtime of runtimesOf(folder)) {
    const pins = runtimePins(folder, runtime)
    const problem = pinProblem(runtime, pins)
    if (problem !== undefined) throw new Error(problem)
    const installed = runtime === 'node' || pins.length === 0 ? undefined : versionOf(runtime, folder)
    const unmet = installed && pins.find(({ range = '*' }) => !satisfies(installed, range))
    if (unmet)
      throw new Error(
        `${unmet.file} asks for ${RUNTIMES[runtime].title} ${unmet.shown}, but this node has ${installed}. Correct ${unmet.file}, install that version on the nodes, or run the app as a container on nodes with Docker`,
      )
  }
}

function installedVersion(runtime: Runtime, folder: string): string | undefined {
  const command = runtime === 'python' ? 'python3' : runtime
  const option = runtime === 'go' ? 'version' : '--version'
  // A version manager such as pyenv chooses by the folder, and fails there if it lacks that version.
  for (const cwd of [folder, '/']) {
    const version = /\d+\.\d+\.\d+/.exec(String(spawnSync(command, [option], { cwd }).stdout))?.[0]
    if (version !== undefined) return version
  }
  return undefined
}

/** Returns the first version of Node.js that the folders ask for, or a later one that narrows it. */
export function wantedNode(folders: readonly string[]): { range: string; origin: string } | undefined {
  let wanted: ReturnType<typeof wantedNode>
  for (const pin of folders.flatMap((folder) => runtimePins(folder, 'node'))) {
    const range = validRange(pin.written) === null ? pin.range : pin.written
    if (range && (!wanted || (subset(range, wanted.range) && !subset(wanted.range, range))))
      wanted = { range, origin: pin.file }
  }
  return wanted
}

/** Returns the value of `BUNDLED_NODE`, if {@link provideNode} has added a Node.js to the service. */
export function bundledNode(folders: readonly [string, string]): string | undefined {
  const program = join(folders[0], RUNTIME_PROGRAMS, 'node')
  if (!existsSync(program)) return undefined

  const version = clean(String(spawnSync(program, ['--version']).stdout))
  const range = wantedNode(folders)?.range
  return version && range ? `${version} ${range}` : undefined
}

/** A current npm does not start on a Node.js before 16. Each version here suits the Node.js versions before the given one. */
const OLD_NPM = Object.entries({ '10.0.0': 'npm@6', '12.13.0': 'npm@7', '16.0.0': 'npm@8' })

/** npm verifies the download's checksum. @param folders the service's, and then its workspace */
export function provideNode(folders: readonly [string, string], home: string): void {
  const tools = join(home, '.local/bin')
  for (const tool of ['npm', 'npx']) rmSync(join(tools, tool), { force: true })
  const { range, origin } = wantedNode(folders) ?? {}
  if (range === undefined) return
  const installed = execFileSync('node', ['--version'], { encoding: 'utf8' }).trim()
  if (satisfies(installed, range)) return
  const name = `node-${process.platform === 'darwin' && process.arch === 'arm64' ? 'bin-' : ''}${process.platform}-${process.arch}`
  const [, npm] = OLD_NPM.find(([first]) => gtr(first, range)) ?? []
  process.stdout.write(
    `${BUILD_NOTE_PREFIX}Installing Node.js ${range}${npm ? ` with ${npm}` : ''}, because ${origin} asks for it and this node has ${installed}\n`,
  )
  const prefix = join(home, 'node')
  const options = ['--no-save', '--no-audit', '--no-fund', '--ignore-scripts', '--no-bin-links', '--prefix', prefix]
  // With another prefix, npm would not read the project's registry.
  const settings = folders.map((folder) => join(folder, '.npmrc')).find((path) => existsSync(path))
  if (settings !== undefined) options.push('--userconfig', settings)
  try {
    execFileSync('npm', ['install', ...options, `${name}@${range}`, ...(npm ? [npm] : [])], {
      stdio: ['ignore', 'inherit', 'inherit'],
      env: { ...process.env, NODE_EXTRA_CA_CERTS: process.env[NPM_CA] ?? process.env['NODE_EXTRA_CA_CERTS'] },
    })
  } catch (error) {
    const fix = `Correct ${origin}, or install that version and npm on the node`
    throw new Error(`npm could not install Node.js ${range}, and this node has ${installed}. ${fix}`, { cause: error })
  }
  const programs = join(folders[0], RUNTIME_PROGRAMS)
  mkdirSync(programs, { recursive: true })
  copyFileSync(join(prefix, 'node_modules', name, 'bin/node'), join(programs, 'node'))
  if (npm === undefined) return
  mkdirSync(tools, { recursive: true })
  for (const tool of ['npm', 'npx']) symlinkSync(join(prefix, `node_modules/npm/bin/${tool}-cli.js`), join(tools, tool))
}
