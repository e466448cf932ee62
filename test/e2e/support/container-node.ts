import { mkdirSync } from 'node:fs'
import type { Writable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { silentLogger } from '../../../src/base/logging/log.ts'
import { systemClock as clock, systemRandom as random } from '../../../src/platform/index.ts'
import { ContainerEngine, type HostCommand, type ServiceSpec, type UseListeners } from '../../../src/runtime/index.ts'
import { type ContainerImage, parseManifest } from '../../../src/service/index.ts'
import type { Cleanup } from './node-process.ts'
import { startServices } from './service-node.ts'

/** Starts a node's service manager with a container engine. Its installation ID is the name of its state directory. */
export async function startContainerNode(t: Cleanup, socketPath: string, state: string, uses?: UseListeners) {
  mkdirSync(state, { recursive: true })
  const installation = state.replace(/.*\//, '').toLowerCase()
  const engine = new ContainerEngine(
    { clock, random, log: silentLogger },
    { socketPath, stateDirectory: state, installation, stopFile: `${state}/stop` },
  )
  await engine.start()
  const node = await startServices(t, { 'app/site/index.html': 'mounted' }, { state, engine, ...(uses && { uses }) })
  t.after(() => engine.stop())
  const { host } = node.manager
  return {
    ...node,
    engine,
    host,
    /** Returns the spec of the service `app`, with every permission that its manifest requests. */
    specOf(image: ContainerImage, written: object, changes: Partial<ServiceSpec> = {}): ServiceSpec {
      const manifest = parseManifest({ permissions: { net: true }, container: {}, stopTimeoutMs: 30_000, ...written })
      const permissions = { net: false, childProcess: false, read: [], write: [], ...manifest.permissions }
      return node.spec('app', {
        name: 'app',
        kind: 'container',
        manifest,
        permissions,
        image,
        ...changes,
      } as ServiceSpec)
    },
    /** Runs a shell command as `p2p exec` does. */
    async exec(
      line: string,
      { input, spec, ...rest }: Partial<HostCommand> & { input?: string; spec?: ServiceSpec } = {},
    ) {
      let output: Promise<string>[] = []
      const command: HostCommand = {
        command: 'sh',
        args: ['-c', line],
        signal: new AbortController().signal,
        takeOutput: (...streams) => void (output = streams.map((stream) => text(stream))),
        ...(input !== undefined && { takeInput: (stdin: Writable) => void stdin.end(input) }),
        ...rest,
      }
      const { code } = await host.runCommand('app', command, spec)
      const [stdout, stderr] = await Promise.all(output)
      return { code, stdout, stderr }
    },
  }
}
