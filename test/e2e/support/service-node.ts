import { mkdirSync, mkdtempSync, readdirSync, readFileSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import type { LogEntry } from '../../../src/base/logging/log.ts'
import { createLogger, systemClock, systemFiles, systemRandom } from '../../../src/platform/index.ts'
import {
  type ContainerEngine,
  ServiceManager,
  type InstanceFacts,
  type ServiceManagerOptions,
  type ServiceSpec,
  type UseListeners,
} from '../../../src/runtime/index.ts'
import type { ResultCache, SpanListener } from '../../../src/service/index.ts'
import { parseManifest } from '../../../src/service/definition/manifest.ts'
import { MemoryNetwork } from '../../unit/service/support/memory-peers.ts'
import { StubMembership } from '../../unit/service/support/node.ts'
import { runnerBundle } from './runner-bundle.ts'
import type { Cleanup } from './node-process.ts'

/** File contents by path, relative to the services directory. */
export type Tree = Record<string, string>

/** A node's service manager with real processes, time and disk, but without the rest of the node. */
export interface ServiceNode {
  manager: ServiceManager
  /** The services directory. */
  directory: string
  state: string
  log: LogEntry[]
  /** Calls a method as an admin. */
  call(method: string, params?: object, timeoutMs?: number): Promise<unknown>
  write(tree: Tree): void
  /** Returns the instances of a service. */
  instances(name: string): InstanceFacts[]
  /** Resolves when the condition holds. It is checked after each service change and each log line. */
  until(holds: () => boolean): Promise<void>
  /** Returns the spec that deploying this folder of the tree would produce. */
  spec(folder: string, changes?: Partial<ServiceSpec> & { name: string }): ServiceSpec
}

export async function startServices(
  t: Cleanup,
  tree: Tree,
  options: Partial<ServiceManagerOptions> & {
    state?: string
    stopped?: string[]
    spans?: SpanListener
    cache?: ResultCache
    uses?: UseListeners
    engine?: ContainerEngine
  } = {},
): Promise<ServiceNode> {
  const { stopped, state: keptState, spans, cache, uses, engine, ...rest } = options
  const root = realpathSync(mkdtempSync(join(tmpdir(), 'p2p-services-')))
  const directory = join(root, 'services')
  const state = keptState ?? join(root, 'state')
  mkdirSync(directory)
  mkdirSync(state, { recursive: true })
  const write = (files: Tree): void => {
    for (const [path, text] of Object.entries(files)) {
      mkdirSync(dirname(join(directory, path)), { recursive: true })
      writeFileSync(join(directory, path), text)
    }
  }
  write(tree)
  const log: LogEntry[] = []
  const watchers = new Set<() => void>()
  const look = (): void => {
    for (const watcher of watchers) watcher()
  }
  const logger = createLogger({
    level: 'DEBUG',
    format: 'json',
    destination: { write: () => {} },
    sinks: [
      (entry) => {
        log.push(entry)
        look()
      },
    ],
  })
  const { entry, loader, sdkUrl, directory: program } = await runnerBundle()
  const identity = { cluster: 'test', role: 'worker', nodeId: 'n1' } as const
  const membership = new StubMembership('n1')
  const manager = new ServiceManager(
    {
      clock: systemClock,
      random: systemRandom,
      log: logger,
      files: systemFiles,
      membership,
      peers: new MemoryNetwork().join(identity),
      ...(spans && { spans }),
      ...(cache && { cache }),
      ...(uses && { uses }),
      engine,
      ...(stopped && {
        stopped: { load: async () => stopped, save: async (names) => void stopped.splice(0, Infinity, ...names) },
      }),
    },
    {
      identity,
      servicesDirectory: directory,
      sdkUrl,
      outside: { program: { entry, loader, nodeArgs: [], readable: [program] }, stateDirectory: state },
      ...rest,
    },
  )
  const alive = setInterval(() => {}, 1_000_000)
  t.after(async () => {
    await manager.stop()
    clearInterval(alive)
    rmSync(root, { recursive: true, force: true, maxRetries: 5 })
  })
  manager.onChange(() => {
    membership.set(identity, manager.records())
    look()
  })
  await manager.start()
  membership.set(identity, manager.records())
  return {
    manager,
    directory,
    state,
    log,
    write,
    call: (method, params = {}, timeoutMs = 30_000) =>
      manager.call(method, params, {
        caller: { kind: 'person', name: 'ada', role: 'admin' },
        traceId: '0123456789abcdef0123456789abcdef',
        deadlineMs: systemClock.nowMs() + timeoutMs,
      }),
    instances: (name) => manager.host.states().find((service) => service.name === name)?.instances ?? [],
    until: (holds) =>
      new Promise((resolve) => {
        const watcher = (): void => {
          if (!holds()) return
          watchers.delete(watcher)
          resolve()
        }
        watchers.add(watcher)
        watcher()
      }),
    spec: (folder, changes) => specOf(join(directory, folder), changes),
  }
}

/** Returns a spec as a deployment creates it, granting everything that the manifest requests. */
function specOf(folder: string, changes: Partial<ServiceSpec> = {}): ServiceSpec {
  const manifestFile = readdirSync(folder).includes('manifest.json') && join(folder, 'manifest.json')
  const manifest = parseManifest(manifestFile ? JSON.parse(readFileSync(manifestFile, 'utf8')) : {})
  const { net, childProcess, read, write } = manifest.permissions ?? {
    net: false,
    childProcess: false,
    read: [],
    write: [],
  }
  return {
    name: manifest.name ?? 'unnamed',
    version: manifest.version ?? '1.0.0',
    folder,
    kind: manifest.kind ?? (manifest.exec ? 'exec' : 'process'),
    instances: manifest.instances ?? 1,
    manifest,
    permissions: { net, childProcess, read, write },
    config: manifest.config ?? {},
    secrets: {},
    ...changes,
  }
}

/** Whether a process exists, including as a zombie. */
export function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0)
    return true
  } catch {
    return false
  }
}

/** Returns the source of a service. `methods` is the source between the braces of its methods object. */
export function service(name: string, methods: string, rest = ''): string {
  return `import { defineService, method, z, ServiceError } from 'p2p-core/service'
export default defineService({
  name: '${name}', version: '1.0.0', description: 'For a test',
  methods: { ${methods} },
  ${rest}
})
`
}
