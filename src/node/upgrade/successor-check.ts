import { createServer } from 'node:net'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { codeOf, messageOf } from '../../base/errors.ts'
import { tryChild } from '../../platform/os/index.ts'
import { type ConfigSources, loadSettings, type NodeConfig } from '../../config/index.ts'
import { listen } from '../../transport/index.ts'
import type { ReleaseFiles } from '../../upgrades/agent/release-control.ts'

const RELEASE_CHECK_MS_MAX = 60_000

/** Every release exports `loadConfig`. The sources arrive on standard input, because they may contain secrets. */
const RELEASE_CHECK = `try {
  const { loadConfig } = await import(process.argv[1])
  loadConfig(await (await import('node:stream/consumers')).json(process.stdin))
  process.exit(0)
} catch (error) {
  process.stdout.write(String(error.message), () => process.exit(1))
}`

/** Returns the settings that running services depend on, by their keys. Only a full restart can change them. */
export function fixedSettings(config: NodeConfig): Record<string, string | undefined> {
  return {
    node_id: config.nodeId,
    state_directory: config.stateDirectory,
    container_engine: config.containerEngineSocket,
  }
}

/**
 * Returns why the next node process could not start, if it could not. A reload, an upgrade and a rollback call this before they end the
 * running process. The running release must accept the configuration too, because a failed upgrade returns to it. Never rejects.
 * @param config what this process was started with
 * @param release the release that starts next, unless it is the running one
 */
export async function problemOfSuccessor(
  config: NodeConfig,
  sources: ConfigSources,
  release: ReleaseFiles | undefined,
): Promise<string | undefined> {
  const problem = await problemOfConfig(config, sources).catch(messageOf)
  return problem ?? (release && (await problemOfRelease(release, sources)))
}

async function problemOfConfig(config: NodeConfig, sources: ConfigSources): Promise<string | undefined> {
  const { config: next, placeOf } = loadSettings(sources)
  const fixed = fixedSettings(next)
  const [key] = Object.entries(fixedSettings(config)).find(([each, value]) => fixed[each] !== value) ?? []
  if (key) return `${placeOf(key)}: ${key} has changed, which needs a restart that stops the node's services`
  const listeners = [
    { address: next.bindAddress, port: next.port, addressKey: 'bind_address', portKey: 'port' },
    ...(next.dns ? [{ ...next.dns, addressKey: 'dns_address', portKey: 'dns_port' }] : []),
  ]
  // This process still has its own ports, so for those only the address can be tried.
  const own = [config.port, config.dns?.port]
  for (const { address, port, addressKey, portKey } of listeners) {
    const server = createServer()
    try {
      await listen(server, address, own.includes(port) ? 0 : port)
      server.close()
    } catch (error) {
      if (codeOf(error) === 'P2P_TRANSPORT_PORT_TAKEN')
        return `${placeOf(portKey)}: port ${port} on ${address} is already in use. Stop the process that is using it, or change ${portKey}`
      const isPortDenied = ((error as Error).cause as NodeJS.ErrnoException | undefined)?.code === 'EACCES'
      return `${placeOf(isPortDenied ? portKey : addressKey)}: ${messageOf(error)}`
    }
  }
  return undefined
}

/** Has the release load its code and read the configuration, in a process of its own. */
async function problemOfRelease(
  { folder, version, node }: ReleaseFiles,
  sources: ConfigSources,
): Promise<string | undefined> {
  const entry = pathToFileURL(join(folder, 'dist', 'index.js')).href
  const args = ['--input-type=module', '--eval', RELEASE_CHECK, entry]
  const options = { timeout: RELEASE_CHECK_MS_MAX, killSignal: 'SIGKILL', windowsHide: true } as const
  const input = JSON.stringify(sources)
  const { error, stdout, stderr } = await tryChild(node, args, { ...options, input })
  if (!error) return undefined

  const reason = error.killed
    ? `its check timed out after ${RELEASE_CHECK_MS_MAX / 1_000} s`
    : stdout || stderr.trim() || `its check failed (${error.signal ?? error.code})`
  return `version ${version} cannot start: ${reason}`
}
