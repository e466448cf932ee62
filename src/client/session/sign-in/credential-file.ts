import { globSync, readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { CliError, messageOf, usageError } from '../../../base/errors.ts'
import { systemCode } from '../../../base/system/system-errors.ts'
import type { CliContext } from '../../context.ts'
import { commandLine } from '../../run-tool.ts'
import { type CoordinatorState, probeCoordinator } from './probe-coordinator.ts'

/** Contents of `operator.json` in a coordinator's state directory. The operating system user who runs the coordinator signs in with this file. */
export interface OperatorCredential {
  url: string
  cluster: string
  ca_certificate: string
  credential: string
}

/**
 * Locations to search, relative to the working directory. They include the locations used by the example cluster in the README and by `p2p
 * local`.
 */
const PLACES = ['operator.json', 'data/*/operator.json', 'data/local/*/operator.json']

/** Returns the absolute paths of the credential files of coordinators started from this directory. */
function findCredentialFiles(cli: CliContext): string[] {
  const found = PLACES.flatMap((pattern) => globSync(pattern, { cwd: cli.workingDirectory }).toSorted())
  return found.map((path) => join(cli.workingDirectory, path))
}

/**
 * Returns the credential file to sign in with. In order of preference: the file that the user named, the first one found in this directory, or
 * the file of the coordinator installed on this machine.
 * @throws {CliError} P2P_CLI_NOT_LOGGED_IN if none is found; P2P_CLI_USAGE if those that are found belong to different clusters, unless exactly one is running
 */
export async function chooseCredentialFile(cli: CliContext, named: string | undefined): Promise<string> {
  if (named !== undefined) return resolve(cli.workingDirectory, named)
  const [first, ...others] = findCredentialFiles(cli)
  if (first === undefined) {
    const installed = await cli.machineCredentialFile?.()
    if (installed !== undefined) return installed
    throw new CliError(
      'P2P_CLI_NOT_LOGGED_IN',
      'Not signed in, and no operator.json was found here. On the coordinator\'s machine, run "p2p login" in the coordinator\'s working directory, or "p2p login --credential-file <state_directory>/operator.json". From another machine, run: p2p login https://HOST:8001 --name NAME --fingerprint HEX. In CI, set P2P_URL, P2P_TOKEN and P2P_FINGERPRINT',
    )
  }
  if (others.length === 0) return first
  if (!isOneCluster([first, ...others])) return chooseRunning(cli, [first, ...others])
  cli.stderr.write(
    `Using ${first}. To use another coordinator of this cluster, run: p2p login --credential-file FILE\n`,
  )
  return first
}

/** A directory keeps the files of a cluster that has stopped, such as that of `npm start`. @throws {CliError} P2P_CLI_USAGE */
async function chooseRunning(cli: CliContext, paths: readonly string[]): Promise<string> {
  const states = await Promise.all(paths.map(stateOf))
  const candidates = paths.filter((_, index) => states[index] !== 'stopped')
  const running = paths[states.indexOf('running')]
  if (running !== undefined && isOneCluster(candidates)) {
    cli.stderr.write(`Using ${running}, because no other cluster of this directory is running\n`)
    return running
  }

  const commands = paths.map((path) => `\n  ${commandLine(['p2p', 'login', '--credential-file', path])}`)
  throw usageError(`Found several coordinators in this directory. Choose one:${commands.join('')}`)
}

async function stateOf(path: string): Promise<CoordinatorState> {
  try {
    const { url, ca_certificate: root } = readCredential(path)
    return await probeCoordinator(url, root)
  } catch {
    return 'unknown'
  }
}

function isOneCluster(paths: readonly string[]): boolean {
  try {
    return new Set(paths.map((path) => readCredential(path).ca_certificate)).size === 1
  } catch {
    // The cluster of an unreadable file is unknown.
    return false
  }
}

/** @throws {CliError} P2P_CLI_NOT_LOGGED_IN if the file is missing, unreadable or invalid */
export function readCredential(path: string): OperatorCredential {
  const refusalError = (why: string, cause?: unknown): CliError =>
    new CliError('P2P_CLI_NOT_LOGGED_IN', `Cannot use the operator credential ${path}: ${why}`, { path }, { cause })
  let value: Partial<OperatorCredential>
  try {
    value = JSON.parse(readFileSync(path, 'utf8')) as Partial<OperatorCredential>
  } catch (error) {
    if (systemCode(error) === 'ENOENT') throw refusalError('no such file; the coordinator creates it at startup')
    if (systemCode(error) === 'EACCES') {
      const login = commandLine(['sudo', 'p2p', 'login', '--credential-file', path])
      throw refusalError(
        `permission denied. Sign in with sudo, and use sudo for later p2p commands too: ${login}`,
        error,
      )
    }
    // Do not show the JSON parser's error message, because it would quote the file, which contains a secret.
    throw error instanceof SyntaxError
      ? refusalError('the file is corrupt; restart the coordinator')
      : refusalError(messageOf(error), error)
  }
  const { url, cluster, ca_certificate, credential } = value ?? {}
  if (
    ![url, cluster, ca_certificate, credential].every((field) => typeof field === 'string') ||
    !URL.canParse(url as string)
  ) {
    throw refusalError('the file is corrupt; restart the coordinator')
  }
  return value as OperatorCredential
}
