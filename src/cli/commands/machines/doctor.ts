import { userInfo } from 'node:os'
import { resolve } from 'node:path'
import { type Command, Option } from '@commander-js/extra-typings'
import { ConfigError } from '../../../base/errors.ts'
import { ENVIRONMENT_VARIABLES, loadConfig, type NodeConfig, secretsFrom } from '../../../config/index.ts'
import { checkBackup, checkRestic } from '../../../machines/client/doctor/backup-check.ts'
import { checkEtcd } from '../../../machines/client/doctor/etcd-check.ts'
import { checkCompose, checkEngine } from '../../../machines/client/doctor/engine-check.ts'
import { checkSecrets, checkServices, checkStateDirectory } from '../../../machines/client/doctor/file-checks.ts'
import { type DoctorFinding, ok, problem, warning } from '../../../machines/client/doctor/finding.ts'
import { checkLogin } from '../../../machines/client/doctor/login-check.ts'
import { checkEnvironment, checkNodeVersion } from '../../../machines/client/doctor/machine-checks.ts'
import { checkCoordinators, checkPorts } from '../../../machines/client/doctor/network-checks.ts'
import { checkOidc } from '../../../machines/client/doctor/oidc-check.ts'
import { checkPortRule } from '../../../machines/client/doctor/port-rule-check.ts'
import { checkRedis } from '../../../machines/client/doctor/redis-check.ts'
import { checkPip } from '../../../machines/client/doctor/python-check.ts'
import { checkSandboxes } from '../../../machines/client/doctor/sandbox-check.ts'
import { checkService, checkServiceUser } from '../../../machines/client/doctor/service-checks.ts'
import { checkStart } from '../../../machines/client/doctor/start-checks.ts'
import { runProbes } from '../../../machines/client/doctor/probe-checks.ts'
import { runProbesAsNode, type ProbeTarget } from '../../../machines/client/doctor/probes-as-node.ts'
import type { CliContext } from '../../../client/context.ts'
import { installedService } from '../../../machines/client/system-service/machine-manager.ts'
import { type ActionWrapper, type FlagsOf, withOutput } from '../../../client/options.ts'
import { show } from '../../../client/terminal/show.ts'
import { type Format, styler } from '../../../client/terminal/style.ts'
import type { SystemServiceState } from '../../../machines/client/system-service/service-manager.ts'
import { checkSecurityUpdates } from '../../../machines/client/doctor/updates-check.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  doctorCommand(command).action(wrap(doctor))
}

const doctorCommand = (command: Command) =>
  withOutput(command)
    .option('--config <file>', 'node config file to check')
    .option('--trials', "only try a sandbox, an overlay and a container, as the node's user")
    .addOption(new Option('--trials-here', 'run the trials in this process').hideHelp())

/** `p2p doctor`. @returns 1 if any check finds a problem */
async function doctor(cli: CliContext, flags: FlagsOf<typeof doctorCommand>): Promise<number> {
  if (flags.trialsHere) {
    const config = flags.config === undefined ? undefined : loadNode(cli, flags.config).config
    return showFindings(cli, flags, await runProbes(cli.platform, config))
  }

  const service = installedService(cli)
  // The Debian package installs a unit that stays inactive until it is configured.
  const isInUse = service && (service.state.isEnabled || service.state.state !== 'inactive')
  const file = flags.config ?? (isInUse ? service.state.configurationFile : undefined)
  const target = probeTarget(cli, file, isInUse && service.manager.name === 'systemd' ? service.state : undefined)
  if (flags.trials) {
    // Without a valid config file, most probes would silently be left out.
    if (file !== undefined) loadNode(cli, file)
    return showFindings(cli, flags, await runProbesAsNode(cli, target))
  }

  const findings = [
    checkNodeVersion(process.versions.node, await nodejsOfNode(target)),
    checkEnvironment(cli.environment, ENVIRONMENT_VARIABLES),
    ...(service ? [checkService(service.manager, service.state)] : []),
    ...(file === undefined ? [] : await checkConfiguration(cli, file, service?.state)),
    ...(await runProbesAsNode(cli, target)),
    ...(cli.platform === 'linux' && isInUse ? [await checkSecurityUpdates()] : []),
    ...(await checkCompose(cli)),
    ...(await checkLogin(cli)),
  ]
  const code = await showFindings(cli, flags, findings)
  if (file === undefined) cli.stderr.write("To check a node's configuration too: p2p doctor --config FILE\n")
  return code
}

/** @returns the exit code */
async function showFindings(
  cli: CliContext,
  { output }: FlagsOf<typeof doctorCommand>,
  findings: readonly DoctorFinding[],
): Promise<number> {
  await show(cli, output, findings, () => report(cli, findings))
  return findings.some(({ result }) => result === 'problem') ? 1 : 0
}

/** @throws {ConfigError} */
function loadNode({ environment, workingDirectory }: CliContext, file: string): { file: string; config: NodeConfig } {
  return { file: resolve(workingDirectory, file), config: loadConfig({ file, environment, workingDirectory }) }
}

/** The service counts only if it runs the node in question. */
function probeTarget(cli: CliContext, file: string | undefined, service: SystemServiceState | undefined): ProbeTarget {
  if (file === undefined) return { node: undefined, service }

  try {
    const node = loadNode(cli, file)
    const isOtherNode = (service?.configurationFile ?? node.file) !== node.file
    return { node, service: isOtherNode ? undefined : service }
  } catch (error) {
    // The check of the configuration reports this.
    if (error instanceof ConfigError) return { node: undefined, service }
    throw error
  }
}

async function nodejsOfNode({ node }: ProbeTarget): Promise<string | undefined> {
  if (!node) return undefined

  const { runningNodejs } = await import('../../../node/index.ts')
  // Another check reports a state directory that this user may not read.
  return runningNodejs(node.config.stateDirectory).catch(() => undefined)
}

async function checkConfiguration(
  cli: CliContext,
  file: string,
  service: SystemServiceState | undefined,
): Promise<DoctorFinding[]> {
  let config: NodeConfig
  try {
    config = loadConfig({ file, environment: cli.environment, workingDirectory: cli.workingDirectory })
  } catch (error) {
    if (error instanceof ConfigError)
      return [problem('Configuration', error.message, 'correct the file; "p2p config keys" lists the valid keys')]
    throw error
  }
  const [{ role = config.role, findings }, ...checked] = await Promise.all([
    checkLocalState(
      cli,
      config,
      service?.configurationFile === resolve(cli.workingDirectory, file) ? service : undefined,
    ),
    checkCoordinators(config, () => cli.wallMs()),
    checkRedis(config.redisUrl),
    checkEngine(config.containerEngineSocket, config.stateDirectory),
    checkOidc(config.oidc),
    checkPortRule(cli.platform, config),
  ])
  return [ok('Configuration', `${file}: ${role} ${config.nodeId}`), ...findings, ...checked.flat()]
}

/**
 * Checks the node's files and ports, and reads the role that `p2p coordinators` may have given it.
 * @param service the system service, if it uses this configuration
 */
async function checkLocalState(
  cli: CliContext,
  config: NodeConfig,
  service: SystemServiceState | undefined,
): Promise<{ role?: NodeConfig['role'] | undefined; findings: DoctorFinding[] }> {
  const { user, configurationFile: file } = service ?? {}
  const isOtherUser = user !== undefined && file !== undefined && user !== userInfo().username
  if (isOtherUser && process.getuid?.() !== 0) {
    const detail = `not checked: they belong to user ${user}`
    return { findings: [warning('Files and ports', detail, `sudo p2p doctor --config ${file}`)] }
  }
  const { probeStart } = await import('../../../node/index.ts')
  const probe = await probeStart(config, secretsFrom(cli.environment))
  const findings = [
    ...(await checkStateDirectory(config)),
    ...(isOtherUser ? [checkServiceUser(config, file, user)] : []),
    ...(await checkSecrets(config, cli.platform)),
    ...checkStart(config, probe, cli.wallMs()),
    ...(await checkBackup(config)),
    await checkRestic(),
    ...(await checkEtcd(config, probe)),
    ...(await checkServices(config)),
    ...(await checkPip()),
    ...(await checkSandboxes(config)),
    ...(await checkPorts(config, probe.isLocked)),
  ]
  return { role: probe.role, findings }
}

const MARKS: Readonly<Record<DoctorFinding['result'], readonly [mark: string, format: Format]>> = {
  ok: ['ok', 'green'],
  warning: ['warning', 'yellow'],
  problem: ['PROBLEM', 'red'],
  skipped: ['-', 'dim'],
}

function report(cli: CliContext, findings: readonly DoctorFinding[]): string {
  const style = styler(cli.output, cli.environment)
  return findings
    .map(({ check, result, detail, remedy }) => {
      const [mark, format] = MARKS[result]
      const indent = `\n${' '.repeat(27)}`
      const more = remedy === undefined ? '' : `${indent}${style('bold', 'Fix:')} ${remedy}`
      return `${style(format, mark.padEnd(9))}${check.padEnd(18)}${detail.replaceAll('\n', indent)}${more}\n`
    })
    .join('')
}
