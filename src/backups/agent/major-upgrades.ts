import { createReadStream } from 'node:fs'
import { mkdir, open, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { dataDirectoryOf, type ServiceSpec } from '../../runtime/index.ts'
import { engineOf } from '../../databases/engines/recognition.ts'
import { type BackupRestorer, type BackupRestorerNeeds, temporaryNameOf, restoreOfFile } from './backup-restorer.ts'
import type { TaskProgress, TaskResult } from '../contract/backup-task.ts'
import { isolated } from '../../databases/engines/isolation.ts'
import { openPrivateNetwork } from '../../databases/engines/private-network.ts'
import { outputOf } from '../../databases/engines/service-script.ts'
import { TemporaryServer } from '../../databases/engines/temporary-server.ts'
import type { WriteChunk } from '../../base/binary/bytes.ts'

/** Keeps a container running for the commands that use its tools. */
const IDLE = 'trap exit INT TERM QUIT; while :; do sleep 3600 & wait; done'

/** Converts a database's data to another major version. The service is held throughout, so nothing can write meanwhile. */
export class MajorUpgrades {
  readonly #needs: BackupRestorerNeeds
  readonly #restorer: BackupRestorer
  readonly #oldVersions = new Map<string, ServiceSpec>()

  constructor(needs: BackupRestorerNeeds, restorer: BackupRestorer) {
    this.#needs = needs
    this.#restorer = restorer
  }

  /** Remembers a service as it is before its image changes. */
  begin(spec: ServiceSpec): void {
    this.#oldVersions.set(spec.name, spec)
  }

  /** Returns the bundles with the images that have yet to dump their data. */
  oldBundles(): string[] {
    return [...this.#oldVersions.values()].flatMap(({ image }) => image?.bundle ?? [])
  }

  /** Dumps the data to a file, loads that into the new version, and compares the tables. @returns the key of the directory with the new data */
  async convert(spec: ServiceSpec, progress: TaskProgress, signal: AbortSignal): Promise<TaskResult> {
    const old = this.#oldVersions.get(spec.name)
    const engine = engineOf(spec)
    if (!old) throw new Error('The node has restarted during the upgrade')
    if (!engine?.upgrade) throw new Error(`${spec.name} is not a database whose data can be converted`)
    const { upgrade } = engine
    const folder = this.#folderOf(`${temporaryNameOf(spec.name)}-dump`)
    const path = join(folder, 'dump')
    const rowsIn = async ({ run }: TemporaryServer): Promise<string[]> =>
      (await outputOf(run, { title: 'Counting the rows', line: upgrade.countRows, signal })).split('\n').slice(0, -1)
    async function* read(): AsyncGenerator<Uint8Array> {
      progress.bytes = 0
      for await (const chunk of createReadStream(path) as AsyncIterable<Buffer>) {
        progress.bytes += chunk.length
        yield chunk
      }
    }
    try {
      await mkdir(folder, { recursive: true, mode: 0o700 })
      const file = await open(path, 'w', 0o600)
      const output: WriteChunk = (chunk) => {
        progress.bytes += chunk.length
        return file.writeFile(chunk)
      }
      const { rows, notes } = await this.#withOldServer(old, spec, signal, async (server, tools) => ({
        rows: await rowsIn(server),
        notes: await upgrade.dump(server.run, { spec, tools: tools?.run }, { output, signal }),
      })).finally(() => file.close())
      const check = async (server: TemporaryServer): Promise<void> => {
        const found = new Set(await rowsIn(server))
        const differing = rows.find((line) => !found.has(line))
        if (differing !== undefined) throw new Error(`The new database lacks rows. The old one has ${differing}`)
        await upgrade.finish(server.run, spec, signal)
      }
      const key = await this.#restorer.stage({ ...restoreOfFile(spec, engine.name, read, signal), check }, true)
      this.#oldVersions.delete(spec.name)
      return { copy: key, notes: [`All ${rows.length} tables have the same number of rows as before`, ...notes] }
    } finally {
      await rm(folder, { recursive: true, force: true })
    }
  }

  /** Starts the old version on the real data. Its network has only a loopback interface, which a container shares with the new image's tools. */
  async #withOldServer<T>(
    old: ServiceSpec,
    next: ServiceSpec,
    signal: AbortSignal,
    work: (server: TemporaryServer, tools?: TemporaryServer) => Promise<T>,
  ): Promise<T> {
    const name = `${temporaryNameOf(next.name)}-old`
    const toolsName = temporaryNameOf(next.name)
    const { container } = old.manifest
    const network = container ? undefined : await openPrivateNetwork(process.getuid?.() === 0)
    const server = new TemporaryServer(this.#needs, name, onRealData(old, next), network, { name })
    const tools =
      container && new TemporaryServer(this.#needs, toolsName, idle(next), undefined, { name, sharedWith: name })
    try {
      await server.start(true, signal)
      await tools?.start(false, signal, { skipsHealthCheck: true })
      return await work(server, tools)
    } finally {
      await Promise.resolve(tools?.stop()).finally(() => server.stop().finally(() => network?.close()))
      for (const each of [name, toolsName]) await rm(this.#folderOf(each), { recursive: true, force: true })
    }
  }

  #folderOf(name: string): string {
    return dirname(dataDirectoryOf(this.#needs.stateDirectory, name))
  }
}

/** Gives a temporary server the service's data as volumes. For an installed server, the node has the programs of both versions, but only the new bundle. */
function onRealData(old: ServiceSpec, next: ServiceSpec): ServiceSpec {
  const { container, env } = old.manifest
  const own = Object.values(container ? (container.volumes ?? {}) : ['main'])
  const volumes = {
    ...Object.fromEntries(own.map((name) => [name, { name, directory: old.name, folder: name }])),
    ...old.volumes,
  }
  if (container) return isolated({ ...old, volumes })
  const manifest = { ...old.manifest, env: { ...env, [engineOf(old)?.signs.dataVariable ?? '']: '{volume:main}' } }
  return { ...old, folder: next.folder, manifest, volumes }
}

function idle(spec: ServiceSpec): ServiceSpec {
  const container = { ...spec.manifest.container, command: 'sh', args: ['-c', IDLE], volumes: {}, volumeOptions: {} }
  return isolated({ ...spec, volumes: {}, manifest: { ...spec.manifest, container } })
}
