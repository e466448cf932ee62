import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { CliError } from '../../base/errors.ts'
import { decodeText } from '../../base/text/text-encoding.ts'
import { hasPythonService, usesSdk } from '../../builds/detect/detect-service.ts'
import { DataFile, loadConfig, type NodeConfig } from '../../config/index.ts'
import { DEVELOPMENT_CONFIG } from '../../bundles/index.ts'
import { MAIN_FILES } from '../../runtime/index.ts'
import { SITE_PAGE } from '../../service/index.ts'
import { nextFreePort } from '../local/free-port.ts'
import { type DevelopedFolder, nameOfFolder } from './developed-service.ts'
import { DEVELOPMENT_NODE } from './development-name.ts'

const HOST = '127.0.0.1'
const PORT_FIRST = 8001
const SERVICE_FILES = [...MAIN_FILES, 'manifest.json', SITE_PAGE]

/**
 * Finds the services to develop: the folder itself, or its subfolders.
 * @param shown the path as the user typed it
 * @throws {CliError} P2P_CLI_USAGE if no service is found
 */
export function developedFolders(folder: string, shown: string): string[] {
  const isService = (path: string): boolean =>
    SERVICE_FILES.some((file) => existsSync(join(path, file))) || hasPythonService(path)
  if (isService(folder)) return [folder]
  const found = readdirSync(folder, { withFileTypes: true })
    .filter((entry) => entry.isDirectory() && !entry.name.startsWith('.') && entry.name !== 'node_modules')
    .map(({ name }) => join(folder, name))
    .filter(isService)
  if (found.length > 0) return found.sort()
  const message = `No service found in ${shown}: neither it nor its subdirectories contain main.ts, main.js, manifest.json or a Python service. Create one with p2p init. For a web app, write a p2p.yaml with p2p init --from .`
  throw new CliError('P2P_CLI_USAGE', message)
}

export function isTypeScriptService(folder: string): boolean {
  return usesSdk(folder) && !hasPythonService(folder)
}

/** Whether a folder is a static site or a Python service, which needs no p2p-core types. */
export function isPlainFolder(folder: string): boolean {
  if (hasPythonService(folder)) return true
  return (
    existsSync(join(folder, SITE_PAGE)) && !['main.ts', 'package.json'].some((file) => existsSync(join(folder, file)))
  )
}

/** Symlinks the services into the folder's `.p2p` directory, which holds all of the node's state. */
export function linkServices(folder: string, services: readonly string[]): DevelopedFolder[] {
  const state = join(folder, '.p2p')
  const directory = join(state, 'services')
  mkdirSync(directory, { recursive: true, mode: 0o700 })
  // A folder that was not created by "p2p init" may have no .gitignore.
  writeFileSync(join(state, '.gitignore'), '*\n')
  for (const name of readdirSync(directory)) rmSync(join(directory, name), { recursive: true, force: true })
  return services.map((service) => {
    const link = join(directory, nameOfFolder(service))
    symlinkSync(service, link, 'junction')
    return { folder: service, link }
  })
}

/** @param engine the socket of a container engine */
export async function nodeConfig(
  folder: string,
  port: number | undefined,
  engine: string | undefined,
): Promise<NodeConfig> {
  const state = join(folder, '.p2p')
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
