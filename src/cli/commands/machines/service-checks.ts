import { existsSync, readdirSync } from 'node:fs'
import { httpRequest } from '../../../platform/http-request.ts'
import { CliError } from '../../../base/errors.ts'
import { formatAddress } from '../../../config/address.ts'
import type { NodeConfig } from '../../../config/index.ts'
import { dataDirectoryOf, servicesStateOf } from '../../../runtime/index.ts'
import type { CliContext } from '../../../client/context.ts'
import { ownCommand } from '../../../machines/client/system-service/install-plan.ts'
import { commandLine } from '../../../client/run-tool.ts'
import { secretNames } from '../../../machines/client/system-service/secrets-file.ts'

/** What stopping a node kills. */
export const RUNNING_WORK = 'any job or p2p exec command that is running on this node (see p2p jobs)'

const RESPONSE_MS_MAX = 5_000

/** Whether the node responds on its port. A node does not listen until it has joined its cluster. */
export function isResponding({ bindAddress, port }: NodeConfig): Promise<boolean> {
  const host = { '0.0.0.0': '127.0.0.1', '::': '127.0.0.1' }[bindAddress] ?? bindAddress
  // Skipping certificate verification is safe here: we send no data and only check that the port is open.
  const options = { bytesMax: 0, timeoutMs: RESPONSE_MS_MAX, connect: { rejectUnauthorized: false } }
  return httpRequest(`https://${formatAddress(host, port)}/health`, options).then(
    // 503 means that the node is still starting.
    ({ status }) => status !== 503,
    () => false,
  )
}

/** @throws {CliError} P2P_CLI_NOT_ROOT if the user is not root. The message shows how to run the command with sudo. */
export function requireRoot({ environment }: CliContext, args: readonly string[]): void {
  if (process.getuid?.() === 0) return
  const secrets = [...secretNames(environment), ...(environment.P2P_JOIN_TOKEN ? ['P2P_JOIN_TOKEN'] : [])]
  const sudo = ['sudo', ...(secrets.length > 0 ? [`--preserve-env=${secrets.join(',')}`] : [])]
  const line = commandLine([...sudo, ...ownCommand(), 'service', ...args])
  throw new CliError('P2P_CLI_NOT_ROOT', `Managing system services requires root. Run:\n  ${line}`)
}

/** Returns the names of the services that have data in a local node's state directory. */
export function servicesWithData(stateDirectory: string): string[] {
  const directory = servicesStateOf(stateDirectory)
  if (!existsSync(directory)) return []
  return readdirSync(directory).filter((name) => {
    const data = dataDirectoryOf(stateDirectory, name)
    return existsSync(data) && readdirSync(data).length > 0
  })
}
