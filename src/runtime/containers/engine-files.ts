import { basename, dirname } from 'node:path'
import type { ContainerEngine } from './container-engine.ts'
import { STOP_LABEL } from './container-guard.ts'
import { type NodeProgram, runNodeContainer } from './node-container.ts'

const MOUNT = '/data'

/** Reads and writes directories of this node with the engine's privileges, because the files of containers belong to other users. */
export interface EngineFiles {
  /** Whether `read` reports the true owners. Podman reports root for every file. */
  keepsOwners(): Promise<boolean>
  /** Streams a tar archive whose first entry is `directory` itself, under a name that differs between engines. */
  read(directory: string, signal?: AbortSignal): AsyncIterable<Uint8Array>
  /** Unpacks a tar archive, keeping its owners. A file replaces a directory of the same name. */
  write(directory: string, archive: AsyncIterable<Uint8Array>): Promise<void>
  /** Runs this node's Node.js as root, in a container without a network. The directories are mounted, and appended to the arguments. */
  runNode(args: readonly string[], directories: readonly string[]): Promise<NodeProgram>
}

/** Every operation throws `EngineError`. */
export function engineFiles(engine: ContainerEngine): EngineFiles {
  const { client } = engine
  /** A plain bind mount, because Podman archives a named volume as empty while its container is stopped. */
  const mount = async (directory: string): Promise<string> => {
    const Image = await engine.images.empty()
    const name = await engine.reserve(`${basename(dirname(directory))}-files`)
    const HostConfig = { Binds: [`${directory}:${MOUNT}`], NetworkMode: 'none', LogConfig: { Type: 'none' } }
    const body = { Image, Cmd: ['none'], Labels: { ...engine.labels, [STOP_LABEL]: '0' }, HostConfig }
    await client.call('POST', '/containers/create', { query: { name }, body })
    return name
  }
  return {
    keepsOwners: async () => !(await client.version()).isPodman,
    async *read(directory, signal) {
      const name = await mount(directory)
      try {
        yield* await client.open('GET', `/containers/${name}/archive`, { query: { path: MOUNT }, signal })
      } finally {
        await engine.remove(name)
      }
    },
    async runNode(args, directories) {
      const targets = directories.map((_, at) => `${MOUNT}${at}`)
      return runNodeContainer(engine, await engine.reserve('files'), [...args, ...targets], {
        Binds: directories.map((directory, at) => `${directory}:${targets[at]}`),
        CapAdd: ['CHOWN', 'DAC_OVERRIDE', 'FOWNER', 'FSETID'],
      })
    },
    async write(directory, archive) {
      const name = await mount(directory)
      try {
        const query = { path: MOUNT, copyUIDGID: false }
        await client.read(await client.open('PUT', `/containers/${name}/archive`, { query, archive }))
      } finally {
        await engine.remove(name)
      }
    },
  }
}
