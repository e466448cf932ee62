import { text } from 'node:stream/consumers'
import { cutReason } from '../../base/text/cut-text.ts'
import { codeOf, DeployError, messageOf } from '../../base/errors.ts'
import { ByteStreamReader } from '../../bundles/index.ts'
import { asWorkload, portableMode, startChild } from '../../platform/os/index.ts'
import type { EngineFiles, NodeProgram } from '../../runtime/index.ts'
import { freeAfterUse, readInBlocks } from './chunks.ts'
import { type BytePath, quote } from './data-entries.ts'
import { type TreeEntry, type TreeFrame, treeProgram, type TreeRequest } from './tree-program.ts'

const PATHS_PER_REQUEST = 1_000

/** An entry, with its content if it is a file. The content must be read before the next item. */
export interface TreeItem {
  entry: TreeEntry
  content?: AsyncIterable<Uint8Array> | undefined
}

export interface TreeOptions {
  /** Set for container volumes, which only a container can read. */
  engine?: EngineFiles | undefined
  /** Entries to leave out, with everything below them. */
  skipped?: readonly BytePath[]
  /** A directory for temporary files, which {@link DataTree.copy} needs. */
  scratch?: string
  /** Makes each chunk of content valid only until the next is requested, which is much faster. */
  freesChunks?: boolean
}

/**
 * Reads a directory through a program of its own, whose blocking system calls are many times faster for small files. One request runs at a time,
 * and one that is abandoned makes the tree unusable. Every method throws {@link DeployError} P2P_DEPLOY_INVALID.
 */
export class DataTree implements AsyncDisposable {
  readonly #program: NodeProgram
  readonly #reader: ByteStreamReader
  readonly #errors: Promise<string>
  readonly #skipped: readonly BytePath[]

  constructor(program: NodeProgram, skipped: readonly BytePath[], freesChunks: boolean) {
    this.#program = program
    this.#reader = new ByteStreamReader(freesChunks ? freeAfterUse(readInBlocks(program.stdout, 1)) : program.stdout)
    this.#errors = text(program.stderr).catch(messageOf)
    this.#skipped = skipped
    program.stdin.on('error', () => {})
  }

  static async open(
    root: string,
    { engine, skipped = [], scratch, freesChunks = false }: TreeOptions = {},
  ): Promise<DataTree> {
    const options = ['--no-warnings', '--eval', `(${treeProgram.toString()})()`]
    const directories = scratch === undefined ? [root] : [root, scratch]
    const program = await (engine
      ? engine.runNode(options, directories)
      : runLocally([...options, ...directories])
    ).catch((error: unknown) => Promise.reject(failure(messageOf(error))))
    const tree = new DataTree(program, skipped, freesChunks)
    await tree.#frame().catch((error: unknown) => program.close().then(() => Promise.reject(error)))
    return tree
  }

  /** @param headBytes how much of each file to read as its `head` */
  async *list(headBytes = 0): AsyncGenerator<TreeEntry> {
    for await (const { entry } of this.#request({ action: 'list', skipped: this.#skipped, headBytes })) yield entry
  }

  /** Reads everything while it is in use. */
  copy(onNote: (note: string) => void): AsyncGenerator<TreeItem> {
    return this.#request({ action: 'copy', skipped: this.#skipped }, onNote)
  }

  /** Reads one folder while it is in use. No link is followed, not even on the way to the folder. */
  folder(path: BytePath): AsyncGenerator<TreeItem> {
    return this.#request({ action: 'folder', path })
  }

  /** Reads those of the files that still exist, in order. */
  async *read(paths: readonly BytePath[]): AsyncGenerator<TreeItem> {
    for (let at = 0; at < paths.length; at += PATHS_PER_REQUEST)
      yield* this.#request({ action: 'read', paths: paths.slice(at, at + PATHS_PER_REQUEST) })
  }

  /** Adds the content to entries that this tree has listed. @param isInUse whether to leave out a file that has changed since, instead of failing */
  async *withContent(entries: readonly TreeEntry[], isInUse = false): AsyncGenerator<TreeItem> {
    const files = this.read(entries.flatMap(({ kind, path }) => (kind === 'file' ? path : [])))
    let next: TreeItem | undefined
    for (const entry of entries) {
      if (entry.kind !== 'file') {
        yield { entry }
        continue
      }
      next ??= (await files.next()).value as TreeItem | undefined
      const found = next?.entry.path === entry.path ? next : undefined
      if (found) next = undefined
      const now = found?.entry.kind === 'file' ? found.entry : undefined
      if (now?.sizeBytes === entry.sizeBytes && now.modifiedMs === entry.modifiedMs) yield { ...found, entry }
      else if (isInUse) for await (const _ of found?.content ?? []) continue
      else throw failure(`${quote(entry.path)} changed meanwhile. Stop the process that writes to the data directory`)
    }
    await files.next()
  }

  async merge(changes: BytePath, copy: BytePath, removed: readonly BytePath[]): Promise<void> {
    await this.#request({ action: 'merge', changes, copy, removed }).next()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#program.close()
  }

  async *#request(request: TreeRequest, onNote?: (note: string) => void): AsyncGenerator<TreeItem> {
    this.#program.stdin.write(`${JSON.stringify(request)}\n`)
    for (;;) {
      const { entry, unsafe } = await this.#frame()
      if (unsafe)
        onNote?.(
          `Warning: the SQLite database ${quote(unsafe.path)} may be inconsistent, because it was copied as a file: ${unsafe.reason}`,
        )
      else if (!entry) return
      else {
        if ('mode' in entry) entry.mode = portableMode(entry.mode)
        yield {
          entry,
          content: entry.kind === 'file' && request.action !== 'list' ? this.#content(entry.sizeBytes) : undefined,
        }
      }
    }
  }

  async #frame(): Promise<TreeFrame> {
    const reader = this.#reader
    try {
      const header = reader.takeBuffered(4) ?? (await reader.take(4, undefined))
      const length = Buffer.from(header).readUInt32BE()
      const json = reader.takeBuffered(length) ?? (await reader.take(length, undefined))
      return JSON.parse(Buffer.from(json).toString()) as TreeFrame
    } catch (error) {
      throw await this.#explain(error)
    }
  }

  async *#content(sizeBytes: number): AsyncGenerator<Uint8Array> {
    try {
      yield* this.#reader.stream(sizeBytes, undefined)
    } catch (error) {
      throw await this.#explain(error)
    }
  }

  async #explain(error: unknown): Promise<DeployError> {
    if (codeOf(error) !== 'P2P_BUNDLE_DAMAGED') return failure(messageOf(error))
    return failure((await this.#errors).trim() || 'the program that reads it was stopped')
  }
}

async function runLocally(args: readonly string[]): Promise<NodeProgram> {
  const { SystemRoot } = process.env
  const [command, ...words] = asWorkload([process.execPath, ...args])
  const child = startChild(command, words, { env: { SystemRoot }, windowsHide: true })
  // This throws the reason why the program could not be started.
  if (child.pid === undefined) await child.exited

  const { stdin, stdout, stderr } = child
  const close = async (): Promise<void> => {
    child.kill('SIGKILL')
    await child.exited
    stdout.destroy()
  }
  return { stdin, stdout, stderr, close }
}

function failure(reason: string): DeployError {
  return new DeployError('P2P_DEPLOY_INVALID', cutReason(`Cannot copy the data directory: ${reason}`))
}
