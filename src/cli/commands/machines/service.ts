import { chownSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs'
import { get } from 'node:https'
import { join, resolve } from 'node:path'
import type { Command } from '@commander-js/extra-typings'
import { CliError, messageOf } from '../../../base/errors.ts'
import { loadConfig, type NodeConfig } from '../../../config/index.ts'
import { dataDirectoryOf, publishedNodeState, servicesStateOf } from '../../../runtime/index.ts'
import { confirm } from '../../../client/confirm.ts'
import { confirmDowntime } from '../../deploy/confirm-downtime.ts'
import type { CliContext } from '../../../client/context.ts'
import {
  APPARMOR_PROFILE,
  lacksProfile,
  PROFILE_FILE,
  removeProfile,
} from '../../../machines/client/system-service/apparmor-profile.ts'
import { startOnce } from '../../../machines/client/system-service/first-start.ts'
import {
  type InstallPlan,
  ownCommand,
  planInstall,
  requireUsable,
  requireVisibleToLaunchd,
} from '../../../machines/client/system-service/install-plan.ts'
import { managerOf, requireManager } from '../../../machines/client/system-service/machine-manager.ts'
import { type MachineUser, createSystemUser } from '../../../machines/client/system-service/machine-user.ts'
import { NEEDRESTART_FILE, NEEDRESTART_OVERRIDE } from '../../../machines/client/system-service/needrestart.ts'
import { findForeignFiles } from '../../../machines/client/system-service/node-files.ts'
import { commandLine, runTool } from '../../../client/run-tool.ts'
import { secretNames, secretsFileWith } from '../../../machines/client/system-service/secrets-file.ts'
import type {
  SystemServiceManager,
  SystemServiceState,
} from '../../../machines/client/system-service/service-manager.ts'
import { SERVICE_NAME } from '../../../machines/client/system-service/systemd-unit.ts'
import { writeDurably } from '../../../machines/client/system-service/write-durably.ts'
import { type ActionWrapper, type FlagsOf, withOutput } from '../../../client/options.ts'
import { facts, show } from '../../../client/terminal/show.ts'
import { announce } from '../../run-node.ts'

const RUNNING_WORK = 'any job or p2p exec command that is running on this node (see p2p jobs)'

/** Maximum time to wait for a node to open its port. */
const START_MS_MAX = 180_000
const POLL_MS = 250
const RESPONSE_MS_MAX = 5_000

export function register(command: Command, wrap: ActionWrapper): void {
  installServiceCommand(command).action(wrap(installService))
  showServiceCommand(command).action(wrap(showService))
  reloadServiceCommand(command).action(wrap(reloadService))
  uninstallServiceCommand(command).action(wrap(uninstallService))
  command.addHelpText(
    'after',
    `
Examples:
  sudo p2p service install --config config/worker.yaml
  sudo p2p service reload                                 apply a changed config file
  sudo systemctl stop p2p                                 stop the node until the next boot
  journalctl -fu p2p                                      follow its logs
`,
  )
}

const installServiceCommand = (command: Command) =>
  command
    .command('install')
    .description(
      'Install and start a systemd service or launchd job that runs the node at boot and restarts it after a crash',
    )
    .requiredOption('--config <file>', 'node config file')
    .option(
      '--user <name>',
      'user to run the node as (default: the owner of the node directory; if root owns it, a dedicated p2p user)',
    )
    .option('--dry-run', 'show the planned changes and print the unit to stdout without installing')
    .option('-y, --yes', 'skip the confirmation prompt')

/** `p2p service install` */
async function installService(cli: CliContext, flags: FlagsOf<typeof installServiceCommand>): Promise<number> {
  const manager = managerOf(cli)
  const { workingDirectory, environment } = cli
  const config = loadConfig({ file: flags.config, workingDirectory, environment })
  const file = resolve(workingDirectory, flags.config)
  const plan = planInstall(config, file, flags.user)
  const text = manager.define(plan.service)
  if (flags.dryRun) {
    cli.stderr.write(`${planText(cli, manager, plan)}Nothing was changed\n`)
    cli.output.write(text)
    return 0
  }
  requireManager(manager, [...ownCommand(), '--config', file])
  requireRoot(cli, ['install', '--config', file, ...(flags.user === undefined ? [] : ['--user', flags.user])])
  requireUsable(plan, config)
  const before = manager.state()
  // A job that already runs from there has been granted Full Disk Access.
  const isProven = before?.isRunning && before.configurationFile === file
  if (manager.name === 'launchd' && !isProven) requireVisibleToLaunchd(plan, config)
  const hasToken = Boolean(environment.P2P_JOIN_TOKEN) && !(before?.isRunning && (await isResponding(config)))
  const needsProfile = lacksProfile(before?.pid)
  const needsOverride = manager.name === 'systemd' && !hasText(NEEDRESTART_FILE, NEEDRESTART_OVERRIDE)
  const isSame = !needsProfile && !needsOverride && hasText(manager.file, text)
  const hasSecrets = secretNames(environment).length > 0
  if (isSame && before?.isRunning && before.isEnabled && plan.handOver.length === 0 && !hasToken && !hasSecrets) {
    cli.stderr.write(`Nothing to do: the system service for ${file} is already installed and running\n`)
    return 0
  }
  const replaced = before?.configurationFile === file ? undefined : before?.configurationFile
  cli.stderr.write(planText(cli, manager, plan, replaced))
  const stopped = before?.isRunning ? servicesWithData(config.stateDirectory) : []
  if (stopped.length > 0)
    cli.stderr.write(`  stops     ${stopped.join(', ')} (services with data) until the node has restarted\n`)
  if (before?.isRunning) cli.stderr.write(`  kills     ${RUNNING_WORK}\n`)
  if (!flags.yes) await confirm(cli, 'Install it?', '--yes')
  const putBack = before?.isRunning ? stopForChange(cli, manager, before) : undefined
  // Skip the trial start if the node was already running with this configuration.
  const isKnown = before?.isRunning && before.configurationFile === file && !hasToken
  let isWaiting: boolean
  try {
    const user = handOver(plan)
    isWaiting = !isKnown && (await firstStart(cli, { ...plan, user })) === 'pending'
    const { secretsFile } = manager
    if (hasSecrets && secretsFile !== undefined)
      writeDurably(secretsFile, secretsFileWith(environment, secretsFile), 0o600)
    if (needsProfile) installProfile(cli)
    if (needsOverride) writeDurably(NEEDRESTART_FILE, NEEDRESTART_OVERRIDE, 0o644)
    writeDurably(manager.file, text, 0o644)
    manager.start()
  } catch (error) {
    putBack?.()
    throw error
  }
  if (!isWaiting) return await outcome(cli, manager, config, putBack)
  cli.stderr.write('Installed. The node starts at boot and joins the cluster once it is approved\n')
  return 0
}

/** Stops the running service. @returns a function that starts it again, with the definition, secrets and user that it had */
function stopForChange(
  cli: CliContext,
  manager: SystemServiceManager,
  { configurationFile, user }: SystemServiceState,
): () => void {
  const files = [manager.file, manager.secretsFile ?? []].flat().map((path) => ({
    path,
    old: existsSync(path) ? { text: readFileSync(path, 'utf8'), mode: statSync(path).mode } : undefined,
  }))
  manager.stop()
  return () => {
    try {
      for (const { path, old } of files) {
        if (!old) rmSync(path, { force: true })
        else if (!hasText(path, old.text)) writeDurably(path, old.text, old.mode)
      }
      if (configurationFile !== undefined) {
        const config = loadConfig({ file: configurationFile, environment: cli.environment })
        handOver(planInstall(config, configurationFile, user))
      }
    } finally {
      manager.start()
    }
    cli.stderr.write('The previous service was put back and started. Check it with: p2p service status\n')
  }
}

function planText(
  { environment }: CliContext,
  { name, file, secretsFile }: SystemServiceManager,
  { user, service, handOver }: InstallPlan,
  replaced?: string,
): string {
  const secrets = secretNames(environment).join(', ')
  const lines = [
    `Installing ${service.configurationFile} as a system service (${name}):`,
    ...(replaced === undefined ? [] : [`  replaces  the service for ${replaced}, stopping that node`]),
    `  writes    ${file}`,
    ...(name === 'systemd' ? [`  writes    ${NEEDRESTART_FILE}, so that apt does not restart the node`] : []),
    ...(lacksProfile(undefined) ? [`  writes    ${PROFILE_FILE}, so that AppArmor allows the node's sandboxes`] : []),
    ...(secrets === '' || secretsFile === undefined ? [] : [`  writes    ${secretsFile}, for root only: ${secrets}`]),
    ...(user.ids ? [] : [`  creates   the system user ${user.name}`]),
    ...handOver.map(({ path, isWhole }) => {
      if (!existsSync(path)) return `  creates   ${path}`
      return `  chowns    ${path}${isWhole ? ' and its contents' : ''} to user ${user.name}${isWhole ? ", except for containers' volumes" : ''}`
    }),
    `  runs      ${service.command.join(' ')}`,
    `            as user ${user.name}, now and at every boot`,
  ]
  return `${lines.join('\n')}\n`
}

/** A failure is only a warning, because the node has been stopped by now, and can run without sandboxes. */
function installProfile(cli: CliContext): void {
  try {
    writeDurably(PROFILE_FILE, APPARMOR_PROFILE, 0o644)
    runTool('apparmor_parser', ['--replace', PROFILE_FILE])
  } catch (error) {
    cli.stderr.write(
      `Warning: programs will not be sandboxed, because the AppArmor profile cannot be loaded: ${messageOf(error)}\n`,
    )
  }
}

/** Creates missing directories and transfers ownership of the node's files to the service user. */
function handOver({ user, handOver: items }: InstallPlan): MachineUser {
  const owner = user.ids ? user : createSystemUser(user.name)
  const { uid, gid } = owner.ids as NonNullable<MachineUser['ids']>
  for (const { path, isWhole } of items) {
    // `created` is the topmost directory that had to be created, so any new parent directories change owner too.
    const created = existsSync(path) ? undefined : mkdirSync(path, { recursive: true, mode: 0o700 })
    if (created !== undefined) runTool('chown', ['-hR', `${uid}:${gid}`, created])
    else if (isWhole)
      runTool('find', [...findForeignFiles(path, uid), '-exec', 'chown', '-h', `${uid}:${gid}`, '{}', '+'])
    else chownSync(path, uid, gid)
  }
  return owner
}

async function firstStart(cli: CliContext, plan: InstallPlan): Promise<'ready' | 'pending'> {
  cli.stderr.write('Starting the node once to check that it works\n')
  const interruption = cli.interruption()
  try {
    const { environment } = cli
    return await startOnce(plan, {
      environment,
      signal: interruption.signal,
      onEvent: (event) => announce(cli, event),
    })
  } finally {
    interruption.dispose()
  }
}

/** Waits until the node responds, fails or times out. @returns the exit code */
async function outcome(
  cli: CliContext,
  manager: SystemServiceManager,
  config: NodeConfig,
  onCrash: (() => void) | undefined,
): Promise<number> {
  const { logCommand } = manager
  const limitMs = cli.wallMs() + START_MS_MAX
  // With port 0 the actual port is unknown, so there is nothing to probe.
  while (config.port !== 0 && !(await isResponding(config))) {
    const state = manager.state()
    // A restart means that the node has already crashed.
    if (!state || state.state === 'failed' || state.state === 'inactive' || (state.restarts ?? 0) > 0) {
      cli.stderr.write(`Installed, but the node does not stay running. Check the logs: ${logCommand}\n`)
      onCrash?.()
      return 1
    }
    if (cli.wallMs() > limitMs) {
      cli.stderr.write(
        `Installed and running, but not yet responding on port ${config.port}. Check the logs: ${logCommand}\n`,
      )
      return 1
    }
    await cli.pause(POLL_MS, new AbortController().signal)
  }
  const credential = join(config.stateDirectory, 'operator.json')
  const login = existsSync(credential)
    ? `  To sign in: ${commandLine(['sudo', ...ownCommand(), 'login', '--credential-file', credential])}\n`
    : ''
  cli.stderr.write(`The node is running and starts at boot. Logs: ${logCommand}\n${login}`)
  return 0
}

/** Whether the node responds on its port. A node does not listen until it has joined its cluster. */
function isResponding({ bindAddress, port }: NodeConfig): Promise<boolean> {
  const host = { '0.0.0.0': '127.0.0.1', '::': '127.0.0.1' }[bindAddress] ?? bindAddress
  return new Promise((answer) => {
    // Skipping certificate verification is safe here: we send no data and only check that the port is open.
    const request = get(
      { host, port, path: '/health', rejectUnauthorized: false, timeout: RESPONSE_MS_MAX },
      (response) => {
        response.resume()
        // 503 means that the node is still starting.
        answer(response.statusCode !== 503)
      },
    )
    request.once('timeout', () => request.destroy()).once('error', () => answer(false))
  })
}

const showServiceCommand = (command: Command) =>
  withOutput(
    command.command('status').description('Show the status of the system service (exits with 1 if it is not running)'),
  )

/** `p2p service status` @returns 0 only if the node is running */
async function showService(cli: CliContext, flags: FlagsOf<typeof showServiceCommand>): Promise<number> {
  const manager = managerOf(cli)
  const state = await withNodeState(cli, manager)
  const data = {
    installed: state !== undefined,
    running: state?.isRunning ?? false,
    state: state?.state,
    starts_with_machine: state?.isEnabled ?? false,
    pid: state?.pid,
    restarts: state?.restarts,
    user: state?.user,
    configuration_file: state?.configurationFile,
    definition_file: state?.file,
  }
  await show(cli, flags.output, data, () => {
    if (!state) return 'No system service is installed. Install one with: p2p service install --config FILE\n'
    return facts(cli, [
      ['State', state.state],
      ['Starts at boot', state.isEnabled ? 'yes' : 'no'],
      ['PID', state.pid],
      ['Restarts', state.restarts],
      ['User', state.user],
      ['Configuration', state.configurationFile],
      ['Defined in', state.file],
      ['Logs', manager.logCommand],
    ])
  })
  return data.running ? 0 : 1
}

/** systemd calls the service active as long as the shim runs, even if the node process cannot start. */
async function withNodeState(
  { environment }: CliContext,
  manager: SystemServiceManager,
): Promise<SystemServiceState | undefined> {
  const service = manager.state()
  if (!service?.isRunning || manager.name !== 'systemd') return service
  let state = publishedNodeState(`/run/${SERVICE_NAME}`)
  if (state === undefined || state === 'starting') {
    try {
      const config = loadConfig({ file: service.configurationFile, environment })
      if (config.port !== 0) state = (await isResponding(config)) ? 'active' : 'starting'
    } catch {
      // Without a readable config file, the node's port is unknown.
    }
  }
  return state === undefined ? service : { ...service, state, isRunning: state === 'active' }
}

const reloadServiceCommand = (command: Command) =>
  command
    .command('reload')
    .description(
      'Apply a changed config file by restarting the node process, while programs and containers keep running',
    )
    .option('--config <file>', 'config file of the node (default: that of the system service)')

/** `p2p service reload` */
async function reloadService(cli: CliContext, flags: FlagsOf<typeof reloadServiceCommand>): Promise<void> {
  const { workingDirectory, environment, platform } = cli
  if (platform !== 'linux')
    throw new CliError('P2P_CLI_USAGE', 'Only a node on Linux can reload. Restart the node, which stops its services')
  const file = flags.config ?? managerOf(cli).state()?.configurationFile
  if (file === undefined)
    throw new CliError('P2P_CLI_USAGE', "No system service is installed. Name the node's config file with --config")
  if (flags.config === undefined) requireRoot(cli, ['reload'])
  const { stateDirectory } = loadConfig({ file, workingDirectory, environment })
  await (await cli.loadNodeRunner()).requestReload(stateDirectory)
  cli.stderr.write('Reloaded\n')
}

const uninstallServiceCommand = (command: Command) =>
  command
    .command('uninstall')
    .description("Stop and uninstall the system service (keeps the node's data)")
    .option('--purge', "also delete the node's vault, key file, logs and secrets")
    .option('-y, --yes', 'skip the confirmation prompt')

/** `p2p service uninstall` */
async function uninstallService(cli: CliContext, flags: FlagsOf<typeof uninstallServiceCommand>): Promise<void> {
  const manager = managerOf(cli)
  const state = manager.state()
  if (!state) {
    cli.stderr.write('No system service is installed\n')
    return
  }
  requireRoot(cli, ['uninstall', ...(flags.purge ? ['--purge'] : [])])
  if (flags.purge) {
    const items = [
      ...dataOf(cli, state.configurationFile),
      ...(manager.secretsFile === undefined ? [] : [manager.secretsFile]),
    ].filter(existsSync)
    cli.stderr.write(
      `These paths will be permanently deleted, including the node's identity:\n${items.map((path) => `  ${path}\n`).join('')}`,
    )
    if (!flags.yes) await confirm(cli, 'Uninstall the service and delete this data?', '--yes')
    remove(cli, manager, state)
    for (const path of items) rmSync(path, { recursive: true })
    cli.stderr.write('Removed\n')
    return
  }
  const [stateDirectory] = dataIfKnown(cli, state.configurationFile)
  if (state.isRunning) cli.stderr.write(`This kills ${RUNNING_WORK}\n`)
  if (state.isRunning && stateDirectory !== undefined)
    await confirmDowntime(cli, servicesWithData(stateDirectory), flags)
  remove(cli, manager, state)
  cli.stderr.write(`Uninstalled the system service. ${remainingDataText(cli, state.configurationFile)}`)
}

function remove(cli: CliContext, manager: SystemServiceManager, { file }: SystemServiceState): void {
  manager.disable()
  manager.stop()
  if (file === manager.file) {
    rmSync(file)
    rmSync(NEEDRESTART_FILE, { force: true })
    removeProfile()
    manager.forget()
  } else cli.stderr.write(`${file} belongs to a package and remains until you remove the package\n`)
}

function remainingDataText(cli: CliContext, configurationFile: string | undefined): string {
  const retained = dataIfKnown(cli, configurationFile).filter(existsSync)
  if (retained.length === 0) return `The node's data remains at the paths set in ${configurationFile}\n`
  return `The node's data remains in:\n${retained.map((path) => `  ${path}\n`).join('')}`
}

/** Like {@link dataOf}, but returns an empty list instead of throwing. */
function dataIfKnown(cli: CliContext, configurationFile: string | undefined): string[] {
  try {
    return dataOf(cli, configurationFile)
  } catch {
    return []
  }
}

/**
 * Returns the paths of the node's data: its state directory and its key file.
 * @throws {ConfigError} if the configuration is missing or invalid
 * @throws {CliError} P2P_CLI_USAGE if the state directory also contains other files
 */
function dataOf({ environment }: CliContext, configurationFile: string | undefined): string[] {
  if (configurationFile === undefined) return []
  const { stateDirectory, plotFile, homeDirectory } = loadConfig({ file: configurationFile, environment })
  if (`${homeDirectory}/`.startsWith(`${stateDirectory}/`)) {
    const message = `The state directory ${stateDirectory} also contains other files, such as ${configurationFile}. Delete the node's data manually`
    throw new CliError('P2P_CLI_USAGE', message)
  }
  return [stateDirectory, plotFile]
}

/** @throws {CliError} P2P_CLI_NOT_ROOT if the user is not root. The message shows how to run the command with sudo. */
function requireRoot({ environment }: CliContext, args: readonly string[]): void {
  if (process.getuid?.() === 0) return
  const secrets = [...secretNames(environment), ...(environment.P2P_JOIN_TOKEN ? ['P2P_JOIN_TOKEN'] : [])]
  const sudo = ['sudo', ...(secrets.length > 0 ? [`--preserve-env=${secrets.join(',')}`] : [])]
  const line = commandLine([...sudo, ...ownCommand(), 'service', ...args])
  throw new CliError('P2P_CLI_NOT_ROOT', `Managing system services requires root. Run:\n  ${line}`)
}

function hasText(path: string, text: string): boolean {
  return existsSync(path) && readFileSync(path, 'utf8') === text
}

/** Returns the names of the services that have data in a local node's state directory. */
function servicesWithData(stateDirectory: string): string[] {
  const directory = servicesStateOf(stateDirectory)
  if (!existsSync(directory)) return []
  return readdirSync(directory).filter((name) => {
    const data = dataDirectoryOf(stateDirectory, name)
    return existsSync(data) && readdirSync(data).length > 0
  })
}
