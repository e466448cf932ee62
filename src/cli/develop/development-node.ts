import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { CliError } from '../../base/errors.ts'
import { decodeText } from '../../base/text/text-encoding.ts'
import { isServiceName } from '../../base/services/service-name.ts'
import { readJsonFile } from '../../builds/packing/read-service.ts'
import { DataFile, loadConfig, type NodeConfig } from '../../config/index.ts'
import { DEVELOPMENT_CONFIG } from '../../bundles/index.ts'
import type { Session } from '../../client/session/connect.ts'
import type { ServiceHost } from '../../runtime/index.ts'
import { nextFreePort } from '../local/free-port.ts'
import { DEVELOPMENT_NODE } from './development-name.ts'

const HOST = '127.0.0.1'
const PORT_FIRST = 8001

/** The node of `p2p dev`, once it is ready. */
export interface ReadyNode {
  services: ServiceHost
  session: Session
  /** Prints example calls for a service, unless it has before. */
  showCalls: (service: string) => Promise<void>
}

/** Creates the folder's `.p2p` directory, which holds all of the node's state. @param engine the socket of a container engine */
export async function nodeConfig(
  folder: string,
  port: number | undefined,
  engine: string | undefined,
): Promise<NodeConfig> {
  const state = join(folder, '.p2p')
  mkdirSync(join(state, 'services'), { recursive: true, mode: 0o700 })
  await unlinkFolders(state)
  // A folder that was not created by "p2p init" may have no .gitignore.
  writeFileSync(join(state, '.gitignore'), '*\n')

  return loadConfig({
    environment: { P2P_CONTAINER_ENGINE: engine },
    flags: {
      node_id: DEVELOPMENT_NODE,
      coordinator_mode: true,
      bind_address: HOST,
      port: port ?? (await nextFreePort(PORT_FIRST, HOST, new Set())),
      challenge_port: 0,
      rate_limit_enabled: false,
      state_directory: join(state, 'node'),
      services_directory: join(state, 'services'),
      plot_file: join(state, 'plot'),
    },
  })
}

/** Release 3.20 ran folders through links, and kept their data under the link's name. A deployed service has it under its own name. */
async function unlinkFolders(state: string): Promise<void> {
  const dataOf = (name: string): string => join(state, 'node/services', name)
  for (const link of readdirSync(join(state, 'services'))) {
    const { name } = await readJsonFile(join(state, 'services', link), 'manifest.json')
    const isRenamed = typeof name === 'string' && isServiceName(name) && !existsSync(dataOf(name))
    if (isRenamed && existsSync(dataOf(link))) renameSync(dataOf(link), dataOf(name))
    rmSync(join(state, 'services', link), { recursive: true })
  }
}

/**
 * Reads a service's development configuration, which is excluded from bundles.
 * @throws {P2PError} if the file exists but is invalid
 */
export function developmentConfig(folder: string): Readonly<Record<string, unknown>> {
  const path = join(folder, DEVELOPMENT_CONFIG)
  if (!existsSync(path)) return {}
  const value = new DataFile(decodeText(readFileSync(path)), DEVELOPMENT_CONFIG).value ?? {}
  if (typeof value === 'object' && !Array.isArray(value)) return value as Record<string, unknown>
  throw new CliError('P2P_CLI_USAGE', `${DEVELOPMENT_CONFIG} must contain a YAML object`)
}
