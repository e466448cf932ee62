import { mkdtemp, rm, stat } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { toHex } from '../../base/binary/bytes.ts'
import { silentLogger } from '../../base/logging/log.ts'
import { ENGINE_LABEL } from '../../base/cluster/member.ts'
import type { NodeConfig } from '../../config/index.ts'
import { installationId } from '../../data/index.ts'
import { systemClock as clock, systemFiles as files, systemRandom as random } from '../../platform/index.ts'
import { ContainerEngine, EngineClient, installationFileOf, type EngineProbe } from '../../runtime/index.ts'
import type { ComponentStack } from '../lifecycle.ts'
import type { NodeOptions } from '../options.ts'

/** The architectures whose name in images differs from their name in Node.js. */
const IMAGE_ARCHITECTURES: Readonly<Record<string, string>> = { x64: 'amd64', ia32: '386', ppc64: 'ppc64le' }

/** @returns undefined if `container_engine` is not set */
export async function startEngine(
  stack: ComponentStack,
  { config, log, shim }: NodeOptions,
): Promise<ContainerEngine | undefined> {
  const { containerEngineSocket: socketPath, stateDirectory } = config
  if (socketPath === undefined) return undefined
  const installation = await installationId({ files, random }, installationFileOf(stateDirectory))
  // The systemd unit runs this file after the node has exited.
  const runtime = process.env['RUNTIME_DIRECTORY']?.split(':')[0]
  const stopFile = runtime ? join(runtime, 'stop-containers') : undefined
  return stack.start(
    new ContainerEngine({ clock, random, log, shim }, { socketPath, stateDirectory, installation, stopFile }),
  )
}

/** Returns the labels of this node's record. The engine's label does not depend on the engine running, so a short outage moves no service. */
export function nodeLabels({ labels, containerEngineSocket }: NodeConfig): Record<string, string> {
  if (containerEngineSocket === undefined) return labels
  return { ...labels, [ENGINE_LABEL]: `linux/${IMAGE_ARCHITECTURES[process.arch] ?? process.arch}` }
}

/** Returns an engine's name, platform and data directory. @throws {RpcError} with the cause and the fix */
export async function probeEngine(socketPath: string): Promise<{ name: string; platform: string; directory: string }> {
  const client = new EngineClient(clock, socketPath)
  const { name, platform } = await client.version()
  const { DockerRootDir: directory = '' } = await client.call<{ DockerRootDir?: string }>('GET', '/info')
  return { name, platform, directory }
}

/** Returns the size of an engine's images, or 0 if they are not on the file system of the state directory. */
export async function imageBytesOf({ client, stateDirectory }: ContainerEngine): Promise<number> {
  const { DockerRootDir: directory } = await client.call<{ DockerRootDir: string }>('GET', '/info')
  const [ofEngine, ofNode] = await Promise.all([stat(directory), stat(stateDirectory)])
  if (ofEngine.dev !== ofNode.dev) return 0

  const usage = await client.call<{ LayersSize?: number }>('GET', '/system/df', { query: { type: 'image' } })
  return usage.LayersSize ?? 0
}

/** Runs the test container, as an installation of its own, so that it touches nothing of a running node. @throws {RpcError} */
export async function probeContainer(socketPath: string): Promise<EngineProbe> {
  const stateDirectory = await mkdtemp(join(tmpdir(), 'p2p-doctor-'))
  const installation = toHex(random.bytes(8))
  const engine = new ContainerEngine({ clock, random, log: silentLogger }, { socketPath, stateDirectory, installation })
  try {
    return await engine.firewall.check()
  } finally {
    await engine.stop()
    await rm(stateDirectory, { recursive: true })
    await engine.client.call('DELETE', `/images/${await engine.images.empty()}`)
  }
}
