import { fstatSync } from 'node:fs'
import { isAbsolute, join } from 'node:path'
import { usageError } from '../base/errors.ts'
import { VERSION } from '../base/version.ts'
import { loadConfig, secretsFrom } from '../config/index.ts'
import type { NodeEvent } from '../node/index.ts'
import { needsSupervisor, supervise } from '../platform/os/index.ts'
import type { RunFlags } from './commands/machines/run.ts'
import type { CliContext } from '../client/context.ts'
import { packageRoot } from '../client/package-root.ts'
import { logFileIn } from './local/log-file.ts'
import { styler } from '../client/terminal/style.ts'
import { needsShim, startShim } from './start-shim.ts'
import { LAUNCHD_LOG_VARIABLE } from '../machines/client/system-service/launchd-job.ts'
import { findStaleParts } from '../machines/client/system-service/stale-parts.ts'
import { UNIT_VARIABLE } from '../machines/client/system-service/systemd-unit.ts'
import { chooseUnlock, warnOfArgument } from './unlock.ts'

/** `p2p --config FILE`: runs a node until it is stopped. */
export async function run(cli: CliContext, flags: RunFlags): Promise<number> {
  if (flags.config === undefined) {
    throw usageError(
      'No command specified. Run "p2p --help" to list commands, "p2p --config FILE" to start a node, or "p2p local" to start a test cluster',
    )
  }
  const sources = {
    file: flags.config,
    environment: cli.environment,
    workingDirectory: cli.workingDirectory,
    storagePath: flags.storage,
    isVerbose: flags.verbose === true,
    flags: {
      node_id: flags.nodeId,
      port: flags.port === undefined ? undefined : numberOrText(flags.port),
      bind_address: flags.address,
      advertise_address: flags.advertiseAddress,
      coordinator_addresses: flags.coord?.split(',').map((address) => address.trim()),
      redis_url: flags.redisUrl,
    },
  }
  const config = loadConfig(sources)
  if (needsShim(cli.argv) && reasonAgainstRestart(flags) === undefined) startShim(cli.argv)
  if (needsSupervisor() && reasonAgainstRestart(flags) === undefined) {
    const args = [...process.execArgv, join(packageRoot(), 'bin', 'p2p.cjs'), ...cli.argv]
    return supervise(args, join(config.stateDirectory, `restart-${process.pid}.json`))
  }
  if (flags.join !== undefined) warnOfArgument(cli, '--join', 'P2P_JOIN_TOKEN')
  if (flags.redisUrl?.includes('@')) warnOfArgument(cli, '--redis-url', 'P2P_REDIS_URL')
  const context = await cli.loadNodeRunner()
  // Switch to the upgraded release before prompting for a password, because the new process would otherwise prompt a second time.
  await context.runSelectedRelease(config.stateDirectory, (text) => cli.stderr.write(`${text}\n`))
  const unlock = await chooseUnlock(cli, flags, config.storagePath)
  const logFile = cli.sendToParent ? logFileIn(config.stateDirectory) : cli.environment[LAUNCHD_LOG_VARIABLE]
  const interruption = cli.interruption()
  try {
    return await context.runNode({
      config,
      configSources: sources,
      findStaleParts: (folder, installedAtStart) =>
        findStaleParts({ running: VERSION, installedAtStart, folder, unitRevision: cli.environment[UNIT_VARIABLE] }),
      unlock,
      joinToken: flags.join ?? secretsFrom(cli.environment).joinToken,
      otlpHeaders: secretsFrom(cli.environment).otlpHeaders,
      cannotRestart: reasonAgainstRestart(flags),
      signal: interruption.signal,
      ...(logFile !== undefined && { logFile }),
      // If a parent process started this node, the node's output goes to a log file. In that case, send events to the parent instead of
      // printing them, so that the recovery key is not written to the log file.
      onEvent: cli.sendToParent ?? ((event) => announce(cli, event)),
    })
  } finally {
    interruption.dispose()
  }
}

/** A node cannot restart itself if unlocking its vault needs user input. Returns the explanation in that case, and undefined otherwise. */
function reasonAgainstRestart({ passwordFd, manualPassword }: RunFlags): string | undefined {
  if (passwordFd === undefined && !manualPassword) return undefined
  const flag = manualPassword ? '--manual-password' : '--password-fd'
  return `the vault password from ${flag} cannot be read again after a restart; start the node with P2P_PASSWORD or the key file, or install the new version with npm`
}

/** Parses a number. Returns other input unchanged, so that the error message can quote it. */
function numberOrText(text: string): number | string {
  return /^\d+$/.test(text) ? Number(text) : text
}

const WORKER_KEY =
  "This key opens only this node's vault. The cluster's backups need the key of the first coordinator, even if this node becomes a coordinator."

const KEY_NOT_SHOWN =
  'The recovery key is hidden because this output goes to the system journal. To get a new key, stop the node and run this as the user that runs the node: p2p storage rekey --config FILE --new-recovery-key'

/** Whether stderr goes to the systemd journal, which other users may be able to read. See "JOURNAL_STREAM" in systemd.exec(5). */
function isJournal({ environment }: CliContext): boolean {
  if (!environment.JOURNAL_STREAM) return false
  const { dev, ino } = fstatSync(2)
  return environment.JOURNAL_STREAM === `${dev}:${ino}`
}

/** Prints node events for the user, including events that must not be written to the log. */
export function announce(cli: CliContext, event: NodeEvent): void {
  const style = styler(cli.stderr, cli.environment)
  const print = (text: string): void => void cli.stderr.write(`${text}\n`)
  switch (event.type) {
    case 'progress':
      return print(
        style('dim', event.fraction === undefined ? event.text : `${event.text} ${Math.round(event.fraction * 100)} %`),
      )
    case 'vault-created':
      if (isJournal(cli)) return print(KEY_NOT_SHOWN)
      return print(
        `${style('yellow', 'Recovery key (shown only once). Keep it somewhere safe, off this machine:')}\n  ${event.recoveryKey}${event.isWorker ? `\n${WORKER_KEY}` : ''}`,
      )
    case 'ca-created':
      return print(`Created the certificate authority. Fingerprint: ${event.fingerprint}`)
    case 'pending':
      return print(
        `${style('yellow', 'Waiting for approval.')} Fingerprint of this node's key: ${event.fingerprint}\n` +
          `  On the coordinator: p2p nodes approve ${event.nodeId} --fingerprint ${event.fingerprint.slice(0, 16)}`,
      )
    case 'challenge-failed':
      return print(
        style('yellow', `The coordinator cannot connect to port ${event.port} of this machine; retrying`) +
          `\n  ${event.reason}`,
      )
    case 'unreachable':
      return print(
        style('yellow', `Cannot reach the coordinator at ${event.addresses.join(', ')} (${event.reason}); retrying`),
      )
    case 'joined':
      return print(`Joined the cluster: connected to ${event.met}`)
    case 'ready':
      return print(readyText(cli, event, style('green', 'Ready:')))
    case 'stopping':
      return print(`Stopping: ${event.reason}`)
  }
}

function readyText(cli: CliContext, event: Extract<NodeEvent, { type: 'ready' }>, ready: string): string {
  const line = `${ready} ${event.role} ${event.nodeId} of cluster ${event.cluster} at ${event.url}`
  if (event.operatorFile === undefined) return line
  const path = isAbsolute(event.operatorFile) ? event.operatorFile : join(cli.workingDirectory, event.operatorFile)
  return `${line}\n  Sign in from another terminal: p2p login --credential-file ${path}\n  Open the dashboard: p2p login --link\n  Add a worker: p2p token create`
}
