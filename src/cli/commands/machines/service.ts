import { existsSync, rmSync } from 'node:fs'
import type { Command } from '@commander-js/extra-typings'
import { usageError } from '../../../base/errors.ts'
import { loadConfig } from '../../../config/index.ts'
import { publishedNodeState } from '../../../runtime/index.ts'
import { confirm } from '../../../client/confirm.ts'
import { confirmDowntime } from '../../deploy/confirm-downtime.ts'
import type { CliContext } from '../../../client/context.ts'
import { removeProfile } from '../../../machines/client/system-service/apparmor-profile.ts'
import { managerOf } from '../../../machines/client/system-service/machine-manager.ts'
import { NEEDRESTART_FILE } from '../../../machines/client/system-service/needrestart.ts'
import { PORTS_UNIT_FILE, removePortsUnit } from '../../../machines/client/system-service/ports-unit.ts'
import type {
  SystemServiceManager,
  SystemServiceState,
} from '../../../machines/client/system-service/service-manager.ts'
import { SERVICE_NAME } from '../../../machines/client/system-service/systemd-unit.ts'
import { type ActionWrapper, type FlagsOf, withOutput } from '../../../client/options.ts'
import { facts, show } from '../../../client/terminal/show.ts'
import { isResponding, requireRoot, RUNNING_WORK, servicesWithData } from './service-checks.ts'
import { closePorts, closePortsCommand } from './service-close-ports.ts'
import { installService, installServiceCommand } from './service-install.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  installServiceCommand(command).action(wrap(installService))
  showServiceCommand(command).action(wrap(showService))
  reloadServiceCommand(command).action(wrap(reloadService))
  closePortsCommand(command).action(wrap(closePorts))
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
    throw usageError('Only a node on Linux can reload. Restart the node, which stops its services')
  const file = flags.config ?? managerOf(cli).state()?.configurationFile
  if (file === undefined) throw usageError("No system service is installed. Name the node's config file with --config")
  if (flags.config === undefined) requireRoot(cli, ['reload'])
  const { stateDirectory } = loadConfig({ file, workingDirectory, environment })
  await (await cli.loadNodeRunner()).requestReload(stateDirectory, (text) => cli.stderr.write(`${text}\n`))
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
  if (!state && manager.name === 'systemd' && manager.isHere() && existsSync(PORTS_UNIT_FILE)) {
    requireRoot(cli, ['uninstall'])
    removePortsUnit()
    cli.stderr.write(`No node is installed as a system service. Removed ${PORTS_UNIT_FILE} and its firewall rule\n`)
    return
  }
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
    if (!flags.yes) await confirm(cli, 'Uninstall the service and delete this data?')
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
  removePortsUnit()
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
    throw usageError(message)
  }
  return [stateDirectory, plotFile]
}
