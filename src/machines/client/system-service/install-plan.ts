import { existsSync, readdirSync, realpathSync, statSync } from 'node:fs'
import { delimiter, dirname, join, relative } from 'node:path'
import { usageError } from '../../../base/errors.ts'
import { isWithin } from '../../../base/system/is-within.ts'
import type { NodeConfig } from '../../../config/index.ts'
import { packageRoot } from '../../../client/package-root.ts'
import { inaccessibleTo, findUser, type MachineUser } from './machine-user.ts'
import { isSharedFolder, moveAdvice } from './move-advice.ts'
import { findForeignFiles, nearestExisting } from './node-files.ts'
import { tryTool, commandLine } from '../../../client/run-tool.ts'
import type { SystemServiceSpec } from './service-manager.ts'
import { SERVICE_USER } from './systemd-unit.ts'

const INSTALL_FOR_ALL = 'Install Node.js and p2p-core for all users (under /usr/local or /opt)'
/** Folders that need a user's consent, which a daemon cannot ask for. The last two hold iCloud Drive and other cloud storage. */
const PRIVATE_ON_MACOS =
  /^\/Users\/[^/]+\/(Desktop|Documents|Downloads|Library\/(Mobile Documents|CloudStorage))(?=\/|$)/i

/** A path that the service user must own. Created if missing. */
export interface HandOver {
  path: string
  /** Whether it is the state directory, whose contents belong to the user too, except for containers' volumes. */
  isWhole: boolean
}

/** The plan for installing a node as a system service. */
export interface InstallPlan {
  user: MachineUser
  service: SystemServiceSpec
  handOver: readonly HandOver[]
}

/** Returns the command that runs this installation of p2p. */
export function ownCommand(): string[] {
  return [stableNodePath(process.execPath, process.env['PATH'] ?? ''), join(packageRoot(), 'bin', 'p2p.cjs')]
}

/**
 * Plans the installation so that the node's existing files stay where they are. The service runs as the owner of the node's directory. If that
 * owner is root, the files are transferred to a dedicated system user instead.
 * @param configurationFile absolute path
 * @param userName the value of `--user`
 */
export function planInstall(config: NodeConfig, configurationFile: string, userName: string | undefined): InstallPlan {
  const { stateDirectory, plotFile } = config
  const owner = statSync(nearestExisting(stateDirectory)).uid
  const user = findUser(userName ?? (owner === 0 ? SERVICE_USER : owner))
  const desired: HandOver[] = [
    { path: stateDirectory, isWhole: true },
    // The key file is created on first start, in a directory that may also hold other files.
    { path: existsSync(plotFile) ? plotFile : dirname(plotFile), isWhole: false },
    ...privateFolders(config).map((path) => ({ path, isWhole: false })),
  ]
  return {
    user,
    service: {
      command: ownCommand(),
      configurationFile,
      user: user.name,
      writablePaths: [...new Set([stateDirectory, dirname(plotFile)])],
    },
    handOver: desired.filter(
      (each, index) => desired.findIndex(({ path }) => path === each.path) === index && !belongsTo(user, each),
    ),
  }
}

/**
 * Returns the directories, such as `data` and `dist`, that contain the state directory and the key file. The node creates them with
 * owner-only access when it first starts.
 */
function privateFolders({ homeDirectory, stateDirectory, plotFile, servicesDirectory }: NodeConfig): string[] {
  const own = [stateDirectory, plotFile, servicesDirectory]
  const holdsOnlyOwn = (folder: string): boolean =>
    folder === servicesDirectory ||
    readdirSync(folder).every((name) => name === '.gitignore' || own.some((path) => isWithin(path, join(folder, name))))
  const folders: string[] = []
  for (const path of [stateDirectory, plotFile].filter(existsSync)) {
    for (
      let folder = dirname(path);
      folder !== homeDirectory && isWithin(folder, homeDirectory);
      folder = dirname(folder)
    ) {
      const { mode } = statSync(folder)
      if ((mode & 0o001) === 0 && !isSharedFolder(folder) && holdsOnlyOwn(folder)) folders.unshift(folder)
    }
  }
  return folders
}

/**
 * Checks, before anything is changed, that the service can access its files now and after a reboot.
 * @throws {CliError} P2P_CLI_USAGE with the cause and a fix
 */
export function requireUsable(plan: InstallPlan, config: NodeConfig): void {
  const { user, service } = plan
  const { configurationFile, command } = service
  if (!user.ids && (user.name !== SERVICE_USER || process.platform !== 'linux')) {
    throw usageError(`User ${user.name} does not exist. Create it, or choose another user with --user`)
  }
  const isTemporary = (path: string): boolean => /^\/(var\/)?tmp\//.test(path)
  const temporary = [...filesOf(plan, config), ...command].find(isTemporary)
  if (temporary !== undefined) {
    const advice = command.includes(temporary) ? INSTALL_FOR_ALL : moveAdvice(temporary, configurationFile, config)
    throw usageError(`${temporary} may not survive a reboot. ${advice}`)
  }
  const cached = command.find((path) => path.includes('/_npx/'))
  if (cached !== undefined) {
    throw usageError(
      `${cached} is in the npx cache, which npm may clear. Install P2P Core first: npm install -g p2p-core`,
    )
  }
  for (const path of command) {
    const [closed] = inaccessibleTo(user, path)
    if (closed === undefined) continue
    throw usageError(
      `User ${user.name} cannot run ${path}: no access to ${closed}. ${INSTALL_FOR_ALL}, or choose another user with --user`,
    )
  }
  requireReadable(plan, config)
}

/**
 * Checks that no file is in a folder that macOS hides from launchd jobs. The first start cannot notice that, because it has the terminal's
 * permissions.
 * @throws {CliError} P2P_CLI_USAGE with the cause and a fix
 */
export function requireVisibleToLaunchd(plan: InstallPlan, config: NodeConfig): void {
  const { command, configurationFile } = plan.service
  for (const path of [...filesOf(plan, config), ...command]) {
    const existing = nearestExisting(path)
    const real = join(realpathSync(existing), relative(existing, path))
    const folder = (PRIVATE_ON_MACOS.exec(path) ?? PRIVATE_ON_MACOS.exec(real))?.[0]
    if (folder === undefined) continue
    const advice = command.includes(path) ? INSTALL_FOR_ALL : moveAdvice(path, configurationFile, config)
    throw usageError(`macOS does not let launchd jobs read ${folder}, which contains ${path}. ${advice}`)
  }
}

/**
 * Checks that the user can read the node's files after the planned ownership changes.
 * @throws {CliError} P2P_CLI_USAGE with the cause and a fix
 */
export function requireReadable(plan: InstallPlan, config: NodeConfig): void {
  const { user, service, handOver } = plan
  const becomesOwn = (place: string): boolean =>
    handOver.some(({ path, isWhole }) => (isWhole ? isWithin(place, path) : place === path))
  const blocked = filesOf(plan, config).flatMap((path) =>
    inaccessibleTo(user, path)
      .filter((closed) => !becomesOwn(closed))
      .map((closed) => ({ path, closed })),
  )
  // Moving the node's directory would not fix permissions inside it.
  const outside = blocked.find(({ closed }) => isSharedFolder(closed) || !isWithin(closed, config.homeDirectory))
  const first = outside ?? blocked[0]
  if (!first) return
  const places = new Set(blocked.map(({ closed }) => closed))
  const advice = outside
    ? moveAdvice(outside.path, service.configurationFile, config)
    : `Grant read access to other users (${commandLine(['chmod', 'o+rX', ...places])}); the vault and the key file stay private`
  const { uid } = statSync(first.closed)
  const asOwner = uid === 0 ? '' : `Run the node as the owner with --user ${findUser(uid).name}. Alternatively: `
  throw usageError(`User ${user.name} cannot read ${first.path}: no access to ${first.closed}. ${asOwner}${advice}`)
}

function filesOf({ service }: InstallPlan, config: NodeConfig): string[] {
  return [service.configurationFile, config.servicesDirectory, config.stateDirectory, config.plotFile]
}

function belongsTo({ ids }: MachineUser, { path, isWhole }: HandOver): boolean {
  if (!ids || !existsSync(path)) return false
  if (!isWhole) return statSync(path).uid === ids.uid
  return firstForeignFile(path, ids.uid) === ''
}

/** Returns a file of the state directory that the user should own and does not, or an empty string. */
export function firstForeignFile(stateDirectory: string, uid: number): string {
  return tryTool('find', [...findForeignFiles(stateDirectory, uid), '-print', '-quit']).output.trim()
}

/**
 * Finds a path to this Node.js executable that stays valid after package upgrades. Homebrew, snap and Nix install each version in its own
 * directory and remove the old directory, which would break a service that uses the old path.
 * @param node real path of the executable
 * @param path value of PATH
 * @returns a stable symlink to the executable, or the executable itself if there is none
 */
export function stableNodePath(node: string, path: string): string {
  const links = [
    node.replace(/^(\/snap\/[^/]+)\/[^/]+\//, '$1/current/'),
    node.replace(/\/Cellar\/([^/]+)\/[^/]+\//, '/opt/$1/'),
    ...(node.startsWith('/nix/store/') ? path.split(delimiter).map((folder) => join(folder, 'node')) : []),
  ]
  return links.find((link) => link !== node && !link.startsWith('/nix/store/') && resolvesTo(link, node)) ?? node
}

function resolvesTo(link: string, file: string): boolean {
  try {
    return realpathSync(link) === file
  } catch {
    return false
  }
}
