import { chownSync, existsSync, mkdirSync, readFileSync, rmSync, statSync } from 'node:fs'
import { join, resolve } from 'node:path'
import type { Command } from '@commander-js/extra-typings'
import { messageOf } from '../../../base/errors.ts'
import { loadConfig, type NodeConfig } from '../../../config/index.ts'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import { withInterruption } from '../../../client/interruption.ts'
import {
  installLauncher,
  installProfile,
  lacksProfile,
  needsProfile,
  PROFILE_FILE,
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
import { hasPortsUnit, installPortsUnit, PORTS_UNIT_FILE } from '../../../machines/client/system-service/ports-unit.ts'
import { commandLine, runTool } from '../../../client/run-tool.ts'
import { secretNames, secretsFileWith } from '../../../machines/client/system-service/secrets-file.ts'
import type {
  SystemServiceManager,
  SystemServiceState,
} from '../../../machines/client/system-service/service-manager.ts'
import { writeDurably } from '../../../machines/client/system-service/write-durably.ts'
import type { FlagsOf } from '../../../client/options.ts'
import { USERNS_LAUNCHER } from '../../../runtime/index.ts'
import { announce } from '../../run-node.ts'
import { closePorts, portRuleProblem } from './service-close-ports.ts'
import { isResponding, requireRoot, RUNNING_WORK, servicesWithData } from './service-checks.ts'

/** Maximum time to wait for a node to open its port. */
const START_MS_MAX = 180_000
const POLL_MS = 250

/** The system service that the user has asked for. */
interface Installation {
  manager: SystemServiceManager
  /** An absolute path. */
  configFile: string
  config: NodeConfig
  plan: InstallPlan
  /** The text of the systemd unit or launchd job. */
  definition: string
}

/** What the machine still lacks for an installation. */
interface PendingChanges {
  /** Whether there is a join token, and the node may not have joined yet. */
  needsJoin: boolean
  needsAppArmorProfile: boolean
  needsNeedrestartOverride: boolean
  /** Whether the environment has secrets to store. */
  hasSecrets: boolean
  /** Whether the service is already enabled and running as requested. */
  isUpToDate: boolean
}

/** Defines `p2p service install` and its flags. */
export const installServiceCommand = (command: Command) =>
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
export async function installService(cli: CliContext, flags: FlagsOf<typeof installServiceCommand>): Promise<number> {
  const installation = prepareInstallation(cli, flags)
  const { manager, configFile, config, plan, definition } = installation
  if (flags.dryRun) {
    cli.stderr.write(`${planText(cli, manager, plan)}Nothing was changed\n`)
    cli.output.write(definition)
    return 0
  }

  const userArguments = flags.user === undefined ? [] : ['--user', flags.user]
  requireManager(manager, [...ownCommand(), '--config', configFile])
  requireRoot(cli, ['install', '--config', configFile, ...userArguments])
  requireUsable(plan, config)

  // A job that already runs from there has been granted Full Disk Access.
  const before = manager.state()
  if (manager.name === 'launchd' && !isRunningWith(before, configFile)) requireVisibleToLaunchd(plan, config)

  const changes = await findPendingChanges(cli, installation, before)
  if (changes.isUpToDate) {
    if (manager.name === 'systemd' && !hasPortsUnit()) return await closePorts(cli).then(() => 0)

    cli.stderr.write(`Nothing to do: the system service for ${configFile} is already installed and running\n`)
    return 0
  }

  printPlan(cli, installation, before)
  if (!flags.yes) await confirm(cli, 'Install it?')

  return await installAndStart(cli, installation, before, changes)
}

function prepareInstallation(cli: CliContext, flags: FlagsOf<typeof installServiceCommand>): Installation {
  const { workingDirectory, environment } = cli
  const manager = managerOf(cli)
  const config = loadConfig({ file: flags.config, workingDirectory, environment })
  const configFile = resolve(workingDirectory, flags.config)
  const plan = planInstall(config, configFile, flags.user)
  return { manager, configFile, config, plan, definition: manager.define(plan.service) }
}

function isRunningWith(state: SystemServiceState | undefined, configFile: string): boolean {
  return state?.isRunning === true && state.configurationFile === configFile
}

async function findPendingChanges(
  { environment }: CliContext,
  { manager, config, plan, definition }: Installation,
  before: SystemServiceState | undefined,
): Promise<PendingChanges> {
  const isRunning = before?.isRunning === true

  // A node that responds has already joined its cluster.
  let needsJoin = Boolean(environment.P2P_JOIN_TOKEN)
  if (needsJoin && isRunning) needsJoin = !(await isResponding(config))

  const needsAppArmorProfile = lacksProfile(plan.user, before?.pid)
  const needsNeedrestartOverride = manager.name === 'systemd' && !hasText(NEEDRESTART_FILE, NEEDRESTART_OVERRIDE)
  const hasSameFiles = !needsAppArmorProfile && !needsNeedrestartOverride && hasText(manager.file, definition)
  const hasSecrets = secretNames(environment).length > 0

  const isInstalled = isRunning && before.isEnabled && hasSameFiles && plan.handOver.length === 0
  const isUpToDate = isInstalled && !needsJoin && !hasSecrets
  return { needsJoin, needsAppArmorProfile, needsNeedrestartOverride, hasSecrets, isUpToDate }
}

/** Prints what will be installed, and what that interrupts. */
function printPlan(cli: CliContext, installation: Installation, before: SystemServiceState | undefined): void {
  const { manager, configFile, config, plan } = installation
  const replaced = before?.configurationFile === configFile ? undefined : before?.configurationFile
  cli.stderr.write(planText(cli, manager, plan, replaced))
  if (!before?.isRunning) return

  const stopped = servicesWithData(config.stateDirectory)
  if (stopped.length > 0)
    cli.stderr.write(`  stops     ${stopped.join(', ')} (services with data) until the node has restarted\n`)
  cli.stderr.write(`  kills     ${RUNNING_WORK}\n`)
}

/** If installing fails or the node crashes, a service that was running before is put back. @returns the exit code */
async function installAndStart(
  cli: CliContext,
  installation: Installation,
  before: SystemServiceState | undefined,
  changes: PendingChanges,
): Promise<number> {
  const { manager, configFile, config, plan } = installation
  if (manager.name === 'systemd') await closePortsOrWarn(cli)

  const putBack = before?.isRunning ? stopForChange(cli, manager, before) : undefined

  // Skip the first start if the node was already running with this configuration.
  const needsFirstStart = changes.needsJoin || !isRunningWith(before, configFile)
  let awaitsApproval = false
  try {
    const user = handOver(plan)
    if (needsFirstStart) awaitsApproval = (await firstStart(cli, { ...plan, user })) === 'pending'
    writeServiceFiles(cli, installation, changes, user)
    manager.start()
  } catch (error) {
    putBack?.()
    throw error
  }

  if (awaitsApproval) {
    cli.stderr.write('Installed. The node starts at boot and joins the cluster once it is approved\n')
    return 0
  }
  return await outcome(cli, manager, config, putBack)
}

function writeServiceFiles(
  cli: CliContext,
  { manager, definition }: Installation,
  changes: PendingChanges,
  user: MachineUser,
): void {
  const { secretsFile } = manager
  if (changes.hasSecrets && secretsFile !== undefined)
    writeDurably(secretsFile, secretsFileWith(cli.environment, secretsFile), 0o600)
  if (changes.needsAppArmorProfile) installProfileOrWarn(cli, user)
  if (changes.needsNeedrestartOverride) writeDurably(NEEDRESTART_FILE, NEEDRESTART_OVERRIDE, 0o644)
  writeDurably(manager.file, definition, 0o644)
}

/** A node is useful without the rule, and refuses to put a login in front of an open port. */
async function closePortsOrWarn(cli: CliContext): Promise<void> {
  installPortsUnit()
  const problem = await portRuleProblem()
  if (problem !== undefined) cli.stderr.write(`Warning: ${problem}\n`)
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
        const owner = handOver(planInstall(config, configurationFile, user))
        if (existsSync(USERNS_LAUNCHER)) installLauncher(owner)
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
    ...(name === 'systemd'
      ? [`  writes    ${PORTS_UNIT_FILE}, so that other machines cannot reach programs' ports`]
      : []),
    ...(needsProfile()
      ? [`  writes    ${PROFILE_FILE} and ${USERNS_LAUNCHER}, so that AppArmor allows the node's sandboxes`]
      : []),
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
function installProfileOrWarn(cli: CliContext, user: MachineUser): void {
  try {
    installProfile(user)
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
  const { environment } = cli
  return withInterruption(cli, (signal) =>
    startOnce(plan, { environment, signal, onEvent: (event) => announce(cli, event) }),
  )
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

function hasText(path: string, text: string): boolean {
  return existsSync(path) && readFileSync(path, 'utf8') === text
}
