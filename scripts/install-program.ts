/*
 * Packs P2P Core with npm and installs it outside the checkout, so that tests run it as users do. Dependencies are copied according to the
 * lock file, so no network is needed.
 */
import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'

const root = resolve(import.meta.dirname, '..')

/** Environment variable that points to an existing installation. */
export const PROGRAM_VARIABLE = 'P2P_TEST_PROGRAM'

interface Lock {
  packages: Record<string, { version: string; dev?: boolean; devOptional?: boolean }>
}

/** Installs the current build, unless it is already installed. @returns the installation's `p2p-core` directory */
export function installedProgram(): string {
  const provided = process.env[PROGRAM_VARIABLE]
  if (provided !== undefined) return provided
  const ofCheckout = `p2p-core-${digestOf(root)}`
  const name = `${ofCheckout}-${stateOfBuild()}`
  const place = join(tmpdir(), name)
  if (!existsSync(place)) {
    install(root, place)
    const older = readdirSync(tmpdir()).filter((entry) => entry.startsWith(ofCheckout) && entry !== name)
    for (const entry of older) rmSync(join(tmpdir(), entry), { recursive: true, force: true })
  }
  return join(place, 'node_modules/p2p-core')
}

/** Runs `npm pack` on a built checkout. @returns the path of the tarball in `directory` */
export function packProgram(folder: string, directory: string): string {
  const args = ['pack', '--ignore-scripts', '--json']
  // The directory is not an argument, because the shell that npm needs on Windows would split it at spaces.
  const env = { ...process.env, NODE_OPTIONS: '', npm_config_pack_destination: directory, npm_config_loglevel: 'error' }
  const output = execFileSync('npm', args, { cwd: folder, env, encoding: 'utf8', shell: process.platform === 'win32' })
  const [{ filename }] = JSON.parse(output) as [{ filename: string }]
  return join(directory, filename)
}

/** Installs a built checkout as `place/node_modules/p2p-core`. The directory appears only once it is complete. */
export function install(checkout: string, place: string): void {
  const directory = mkdtempSync(join(tmpdir(), 'p2p-core-fresh-'))
  const tarball = packProgram(checkout, directory)
  execFileSync('tar', ['-xzf', tarball, '-C', directory])
  const modules = join(directory, 'node_modules')
  mkdirSync(modules)
  renameSync(join(directory, 'package'), join(modules, 'p2p-core'))
  for (const [path, { dev, devOptional }] of Object.entries(lockedPackages(checkout))) {
    // Packages for other platforms are not installed.
    if (path === '' || dev || devOptional || !existsSync(join(checkout, path))) continue
    mkdirSync(dirname(join(directory, path)), { recursive: true })
    cpSync(join(checkout, path), join(directory, path), { recursive: true })
  }
  try {
    renameSync(directory, place)
  } catch (error) {
    rmSync(directory, { recursive: true, force: true })
    // Another test process may have installed it first.
    if (!existsSync(place)) throw error
  }
}

/** Returns the packages in a checkout's lock file, by path. */
export function lockedPackages(checkout: string): Lock['packages'] {
  return (JSON.parse(readFileSync(join(checkout, 'package-lock.json'), 'utf8')) as Lock).packages
}

/** Returns a digest that changes whenever a packaged file is rebuilt or modified. */
function stateOfBuild(): string {
  const { files } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as { files: string[] }
  const packed = new Set(['package.json', 'package-lock.json', ...files.map((name) => name.split('/')[0] as string)])
  const facts = [...packed].sort().flatMap((name) => {
    const path = join(root, name)
    if (!existsSync(path)) return [`${name} is missing`]
    const below = statSync(path).isDirectory() ? readdirSync(path, { recursive: true, encoding: 'utf8' }) : []
    return [path, ...below.map((entry) => join(path, entry))].map((entry) => {
      const { size, mtimeMs } = statSync(entry)
      return `${entry} ${size} ${mtimeMs}`
    })
  })
  return digestOf(facts.join('\n'))
}

function digestOf(text: string): string {
  return createHash('sha256').update(text).digest('hex').slice(0, 16)
}
