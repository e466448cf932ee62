import { join } from 'node:path'
import { satisfies, validRange } from 'semver'
import { RUNTIME_PROGRAMS } from '../../service/index.ts'
import { readPackageJson } from '../packing/installed-packages.ts'
import type { BuildCommand } from '../../bundles/contract/build.ts'
import { startWords } from '../detect/node-apps.ts'
import { has, text } from '../detect/project.ts'
import { settingOf } from '../detect/settings-files.ts'
import { generatorCommands } from './javascript-generators.ts'
import { installationInputs, LOCK_FILES, workspaceNeeds } from './source-files.ts'
import { locked, type Toolchain, unusedLocks } from './toolchain.ts'

export function runsBun(folder: string): boolean {
  return startWords(folder).includes('bun') || /^[\w-]+:.*\bbun /m.test(text(folder, 'Procfile'))
}

/** @param from a package and its version */
function fetchCommand(root: string, program: string, from: string): BuildCommand {
  // A global installation would not read the project's registry.
  const settings = has(root, '.npmrc') ? ' --userconfig .npmrc' : ''
  const fetch = `npm install --global --force${settings} --prefix "$HOME/.local" ${from}`
  return { line: `${program} --version 2>/dev/null | grep '^${from.replace(/.*@/, '')}' || ${fetch}`, folder: '' }
}

/** Returns the version of a package manager that files other than the field `packageManager` ask for. */
function toolVersion(root: string, tool: string): string | undefined {
  const listed = new RegExp(String.raw`^${tool}[ \t="]+([\d.]+)`, 'm').exec(
    `${text(root, '.tool-versions')}\n${text(root, 'mise.toml')}`,
  )?.[1]
  const written = [text(root, `.${tool}-version`).trim(), listed, readPackageJson(root).engines?.[tool]]
  const versionIn = (each: unknown) =>
    /^(?:\^(\d+)[\d.]*|~(\d+\.\d+)[\d.]*|v?(\d+(?:\.\d+)*)(?:\.[x*])*)$/.exec(String(each))?.slice(1).join('')
  return written.map(versionIn).find(Boolean)
}

export const javascript: Toolchain = (source, absolute) => {
  if (!has(absolute, 'package.json')) return undefined
  const { root } = source
  const { manager, install, lock } = packageManager(root)
  const buildOf = (folder: string): BuildCommand[] => [
    ...generatorCommands(source, folder, manager),
    ...(readPackageJson(join(root, folder)).scripts?.['build'] ? [{ line: `${manager} run build`, folder }] : []),
  ]
  const inputs = installationInputs(source)
  const npm = /^npm@([\d.]+)/.exec(readPackageJson(root).packageManager ?? '')?.[1]
  const withBun = [
    ...(manager === 'bun' ? [] : [fetchCommand(root, 'bun', `bun@${toolVersion(root, 'bun') ?? 1}`)]),
    { line: `mkdir -p ${RUNTIME_PROGRAMS} && cp "$(command -v bun)" ${RUNTIME_PROGRAMS}`, folder: source.folder },
  ]
  return {
    notes: [
      ...unusedLocks(root, [...LOCK_FILES, 'deno.lock'], lock !== undefined && has(root, lock) ? lock : 'package.json'),
      ...(npm === undefined
        ? []
        : [
            `The build uses the node's npm, although package.json asks for ${npm}. To change that, set "build.install" to "npx npm@${npm} ci"`,
          ]),
    ],
    install: [...install.map((command) => ({ ...command, inputs })), ...(runsBun(absolute) ? withBun : [])],
    build: workspaceNeeds(source).flatMap(buildOf),
  }
}

/** Returns the package manager of a folder or its workspace. */
export function scriptRunner(root: string): string {
  return packageManager(root).manager
}

/** Returns the commands that install the packages of a folder or workspace. */
export function installCommands(root: string): BuildCommand[] {
  return packageManager(root).install
}

/** Of several lock files, one that contradicts package.json gives way to one that does not. Bun's binary file cannot be checked. */
function usableLocks(root: string): string[] {
  const all = LOCK_FILES.filter((file) => has(root, file))
  if (all.length < 2) return all
  const { dependencies, devDependencies } = readPackageJson(root)
  const wanted = Object.entries({ ...dependencies, ...devDependencies }).filter(
    ([, range]) => range !== '*' && validRange(range),
  )
  const current = all.filter((file) => {
    const content = text(root, file)
    const packages =
      file.endsWith('.json') && (settingOf(root, file, 'packages') as Record<string, { version?: string }>)
    const isLocked = ([name, range]: [string, string]): boolean => {
      if (!packages) return new RegExp(`[\\s"']${RegExp.escape(name)}["'@:]`).test(content)
      const entry = packages[`node_modules/${name}`]
      return entry !== undefined && (entry.version === undefined || satisfies(entry.version, range))
    }
    return file !== 'bun.lockb' && wanted.every(isLocked)
  })
  return current.length > 0 ? current : all
}

/** Development packages are installed whatever NODE_ENV says, because builds need them. */
function packageManager(root: string): { manager: string; install: BuildCommand[]; lock: string | undefined } {
  const { packageManager: exact, devEngines: { packageManager: engine } = {} } = readPackageJson(root)
  const [, named, pinned] =
    /^(\w+)@[\^~]?(\d[\d.]*\d(?:-[\w.-]+)?|\d)/.exec(exact ?? `${engine?.name}@${engine?.version}`) ?? []
  const locks = named === undefined ? usableLocks(root) : LOCK_FILES.filter((file) => has(root, file))
  const uses = (manager: string, ...files: string[]): boolean =>
    named === undefined
      ? files.some((file) => (LOCK_FILES.includes(file) ? locks.includes(file) : has(root, file)))
      : named === manager
  const using = (manager: string, from: string, file: string, options: string, frozen: string) => {
    const line = `${manager} install ${options} ${has(root, file) ? frozen : ''}`.replaceAll(/ +/g, ' ').trim()
    return {
      manager,
      lock: file,
      install: [fetchCommand(root, manager, from), locked(line, '', file, `${manager} install`)],
    }
  }
  if (uses('pnpm', 'pnpm-lock.yaml', 'pnpm-workspace.yaml')) {
    const major = { 5: '7', 6: '8' }[/^lockfileVersion: '?(\d+)/.exec(text(root, 'pnpm-lock.yaml'))?.[1] ?? ''] ?? '10'
    return using(
      'pnpm',
      `pnpm@${pinned ?? toolVersion(root, 'pnpm') ?? major}`,
      'pnpm-lock.yaml',
      '--no-prod',
      '--frozen-lockfile',
    )
  }
  if (uses('yarn', 'yarn.lock')) {
    const version = pinned ?? toolVersion(root, 'yarn')
    const isClassic = version !== undefined ? /^1\b/.test(version) : !text(root, 'yarn.lock').includes('__metadata:')
    if (isClassic) return using('yarn', `yarn@${version ?? 1}`, 'yarn.lock', '--production=false', '--frozen-lockfile')
    const major = { 4: '2', 5: '3', 6: '3' }[/^ {2}version: (\d+)$/m.exec(text(root, 'yarn.lock'))?.[1] ?? ''] ?? '4'
    const berry = using('yarn', `@yarnpkg/cli-dist@${version ?? major}`, 'yarn.lock', '', '--immutable')
    // With Plug'n'Play, the service would need Yarn and the builder's cache.
    if (!/^nodeLinker: *["']?(node-modules|pnpm)/m.test(text(root, '.yarnrc.yml')))
      berry.install.splice(1, 0, { line: 'yarn config set nodeLinker node-modules', folder: '' })
    return berry
  }
  const lock = ['npm-shrinkwrap.json', 'package-lock.json'].find((file) => locks.includes(file))
  // Project generators leave a stale lock file of Bun beside that of npm.
  if (uses('bun', 'bun.lock', 'bun.lockb') && (named !== undefined || lock === undefined)) {
    const file = has(root, 'bun.lock') ? 'bun.lock' : 'bun.lockb'
    const registry = '--registry "$(npm config get registry)"'
    return using(
      'bun',
      `bun@${pinned ?? toolVersion(root, 'bun') ?? 1}`,
      file,
      has(root, 'bunfig.toml') ? '' : registry,
      '--frozen-lockfile',
    )
  }
  const line = `npm ${lock ? 'ci' : 'install'} --include=dev --no-audit --no-fund`
  return { manager: 'npm', lock, install: [lock ? locked(line, '', lock, 'npm install') : { line, folder: '' }] }
}
