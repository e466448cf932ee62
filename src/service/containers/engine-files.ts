import { existsSync } from 'node:fs'
import { basename, dirname } from 'node:path'
import type { Readable, Writable } from 'node:stream'
import { workloadOomScore } from '../../platform/os/index.ts'
import { type AttachedStreams, attachedStreams } from './attached-streams.ts'
import type { ContainerEngine } from './container-engine.ts'
import { STOP_LABEL } from './container-guard.ts'

const MOUNT = '/data'
const EXIT_MS_MAX = 10_000
/** Where the node's Node.js finds its shared libraries. */
const LIBRARIES = ['/usr', '/lib', '/lib64', '/etc/ld.so.cache']

/** A running program that works on files. */
export interface FileProgram {
  stdin: Writable
  stdout: Readable
  stderr: Readable
  /** Kills the program. */
  close(): Promise<void>
}

/** Reads and writes directories of this node with the engine's privileges, because the files of containers belong to other users. */
export interface EngineFiles {
  /** Whether `read` reports the true owners. Podman reports root for every file. */
  keepsOwners(): Promise<boolean>
  /** Streams a tar archive whose first entry is `directory` itself, under a name that differs between engines. */
  read(directory: string, signal?: AbortSignal): AsyncIterable<Uint8Array>
  /** Unpacks a tar archive, keeping its owners. A file replaces a directory of the same name. */
  write(directory: string, archive: AsyncIterable<Uint8Array>): Promise<void>
  /** Runs this node's Node.js as root, in a container without a network. The directories are mounted, and appended to the arguments. */
  runNode(args: readonly string[], directories: readonly string[]): Promise<FileProgram>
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
      const Image = await engine.images.empty()
      const name = await engine.reserve('files')
      const targets = directories.map((_, at) => `${MOUNT}${at}`)
      const HostConfig = {
        Binds: [
          `${process.execPath}:/node:ro`,
          ...LIBRARIES.filter((path) => existsSync(path)).map((path) => `${path}:${path}:ro`),
          ...directories.map((directory, at) => `${directory}:${targets[at]}`),
        ],
        NetworkMode: 'none',
        LogConfig: { Type: 'none' },
        OomScoreAdj: workloadOomScore(),
        CapDrop: ['ALL'],
        CapAdd: ['CHOWN', 'DAC_OVERRIDE', 'FOWNER', 'FSETID'],
        SecurityOpt: ['label=disable', 'no-new-privileges'],
      }
      const Labels = { ...engine.labels, [STOP_LABEL]: '0' }
      const body = { Image, Cmd: ['/node', ...args, ...targets], OpenStdin: true, StdinOnce: true, Labels, HostConfig }
      let streams: AttachedStreams | undefined
      const close = async (): Promise<void> => {
        streams?.close()
        // The program exits when its input closes, and Podman fails to remove a container at that moment. The node removes any leftover later.
        await engine
          .remove(name)
          .catch(() =>
            client
              .call('POST', `/containers/${name}/wait`, { signal: AbortSignal.timeout(EXIT_MS_MAX) })
              .then(() => engine.remove(name)),
          )
          .catch(() => {})
      }
      try {
        await client.call('POST', '/containers/create', { query: { name }, body })
        const query = { stream: true, stdin: true, stdout: true, stderr: true }
        streams = attachedStreams(await client.attach(`/containers/${name}/attach`, { query }))
        await client.call('POST', `/containers/${name}/start`)
        return { ...streams, close }
      } catch (error) {
        await close()
        throw error
      }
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
