/*
 * Prepares a fresh clone for running or packing. npm runs it before packing, including for git dependencies. It is plain JavaScript because it
 * runs on the Node.js that started npm (20 or later), before anything is installed.
 * 1. Installs dependencies if they do not match the lock file.
 * 2. If Node.js is too old, installs a newer one in node_modules, where npm scripts find it first.
 * 3. On Linux, downloads the npm that `p2p setup` installs on servers.
 * 4. With --build, rebuilds dist/ if any source has changed.
 */
import { spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import process from 'node:process'

const NODE_MAJOR_MIN = 24

/**
 * Overrides options that the nested npm would inherit from the user's command, such as `--global`, `--dry-run` and `--omit=dev`. Install
 * scripts are disabled because no dependency needs one, and ours would run this file again.
 */
const NPM_OPTIONS = [
  '--ignore-scripts',
  '--include=dev',
  '--include=optional',
  '--no-global',
  '--no-dry-run',
  '--no-package-lock-only',
  '--no-audit',
  '--no-fund',
  '--loglevel=error',
]

const root = join(import.meta.dirname ?? new URL('.', import.meta.url).pathname, '..')
const modules = join(root, 'node_modules')
/**
 * The Node.js version that is downloaded here and bundled in the Linux packages, with its npm package names and binary checksums
 * (docs/internals/checklists/release.md). Checksums are needed because the Node.js project does not publish these packages.
 */
const broughtNode = JSON.parse(readFileSync(join(root, 'src', 'base', 'pinned-node.json'), 'utf8'))

function fail(message) {
  process.stderr.write(`\nP2P Core setup: ${message}\n`)
  process.exit(1)
}

function npm(args, doing, { isOptional = false } = {}) {
  process.stderr.write(`P2P Core setup: ${doing}\n`)
  const cli = hasOwnNode() ? process.env.npm_execpath : undefined
  const [command, first] = cli ? [process.execPath, [cli]] : ['npm', []]
  const result = spawnSync(command, [...first, ...args, ...NPM_OPTIONS], {
    cwd: root,
    stdio: ['ignore', 2, 2],
    shell: !cli && process.platform === 'win32',
  })
  if (result.status !== 0 && !isOptional)
    fail(`"npm ${args.join(' ')}" failed (see the error above). Check your network connection and try again.`)
}

/** Returns a digest of the files. If it matches the stored stamp, nothing has changed. */
function digestOf(files) {
  const hash = createHash('sha256').update(process.platform + process.arch)
  for (const file of files) hash.update(`\0${file}\0`).update(readFileSync(join(root, file)))
  return hash.digest('hex')
}

function isStamped(stamp, digest) {
  return existsSync(stamp) && readFileSync(stamp, 'utf8') === digest
}

/** Whether the installed packages match the lock file. Packages for other platforms may be missing. */
function hasPackages() {
  const noted = join(modules, '.package-lock.json')
  if (!existsSync(noted)) return false
  const [wanted, there] = [join(root, 'package-lock.json'), noted].map(
    (path) => JSON.parse(readFileSync(path, 'utf8')).packages,
  )
  return Object.entries(wanted).every(
    ([path, { version, optional }]) => path === '' || (there[path] ? there[path].version === version : optional),
  )
}

function installPackages() {
  if (!hasPackages()) npm(['ci'], 'installing dependencies (first run, or the lock file changed)')
}

/** Returns false if `npm ci` has removed the downloaded Node.js that is running this script. */
function hasOwnNode() {
  return existsSync(process.execPath)
}

/** The Node that the next npm script will run. */
function nodeOfScripts() {
  const isWindows = process.platform === 'win32'
  const link = join(modules, '.bin', isWindows ? 'node.cmd' : 'node')
  // A .cmd file would need a shell, which splits paths at spaces.
  const path = isWindows ? join(modules, broughtNode.packages['win32-x64'], 'bin', 'node.exe') : link
  if (existsSync(link)) return { path, isBrought: true }
  return { path: process.execPath, isBrought: false }
}

/** @param name the npm package that contains the binary */
function checkNode(name, platform) {
  const folder = join(modules, name)
  const program = readFileSync(join(folder, 'bin', process.platform === 'win32' ? 'node.exe' : 'node'))
  if (createHash('sha256').update(program).digest('hex') === broughtNode.sha256[platform]) return
  rmSync(folder, { recursive: true })
  fail(
    `the downloaded ${name} does not match the pinned checksum and was removed. Install Node ${NODE_MAJOR_MIN} or later from https://nodejs.org.`,
  )
}

/** Says why this clone needs to download that version of Node.js, if it does. */
function reasonToDownload(name, version) {
  if (nodeOfScripts().isBrought) {
    const downloaded = JSON.parse(readFileSync(join(modules, name, 'package.json'), 'utf8')).version
    return downloaded.replace(/^v/, '') === version ? undefined : `Node ${downloaded} is no longer the pinned version`
  }
  if (!hasOwnNode()) return 'npm has removed Node'

  const isNewEnough = Number.parseInt(process.versions.node, 10) >= NODE_MAJOR_MIN
  return isNewEnough ? undefined : `Node ${process.versions.node} is older than ${NODE_MAJOR_MIN}`
}

function ensureNode() {
  const platform = `${process.platform}-${process.arch}`
  const name = broughtNode.packages[platform]
  const version = broughtNode.otherVersions[platform] ?? broughtNode.version
  const reason = reasonToDownload(name, version)
  if (reason === undefined) return
  if (!name) {
    fail(
      `Node ${process.versions.node} is too old, and no newer build can be downloaded for ${platform}. Install Node ${NODE_MAJOR_MIN} or later.`,
    )
  }

  // Install alongside the locked packages without changing them. `--no-package-lock` would resolve all versions again.
  npm(['install', '--no-save', `${name}@${version}`], `${reason}: installing Node ${version} in node_modules`)
  checkNode(name, platform)
}

/** With it, `p2p setup` needs no registry. It is not a dependency, because it would then replace the user's npm in our scripts. */
function fetchPinnedNpm() {
  const folder = join(modules, '.cache', `npm-${broughtNode.npm}`)
  if (process.platform !== 'linux' || existsSync(join(folder, 'node_modules', '.bin', 'npm'))) return
  const args = ['install', '--prefix', folder, '--fetch-retries=0', `npm@${broughtNode.npm}`]
  npm(args, `downloading npm ${broughtNode.npm} for servers`, { isOptional: true })
}

const BUILT_FROM = ['src', 'python', 'services', 'dashboard', 'bin', 'scripts']

function build() {
  const files = BUILT_FROM.flatMap((folder) =>
    readdirSync(join(root, folder), { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map((entry) => join(entry.parentPath ?? entry.path, entry.name).slice(root.length + 1)),
  ).sort()
  const stamp = join(root, 'dist', '.stamp')
  const digest = digestOf(['package.json', 'package-lock.json', ...files])
  if (isStamped(stamp, digest)) return
  process.stderr.write('P2P Core setup: building\n')
  const node = nodeOfScripts()
  const result = spawnSync(node.path, [join(root, 'scripts', 'build.ts')], {
    cwd: root,
    stdio: ['ignore', 2, 2],
  })
  if (result.status !== 0) fail('the build failed (see the error above).')
  mkdirSync(join(root, 'dist'), { recursive: true })
  writeFileSync(stamp, digest)
}

if (Number.parseInt(process.versions.node, 10) < 20)
  fail(`Node ${process.versions.node} is too old to set up the project. Install Node 20 or later.`)
installPackages()
ensureNode()
fetchPinnedNpm()
if (process.argv.includes('--build')) build()
