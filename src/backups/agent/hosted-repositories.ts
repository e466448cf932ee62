import { join } from 'node:path'
import { DeployError, messageOf, P2PError, RpcError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { type Clock, delay } from '../../base/time.ts'
import type { StoreAccess, StoreItem, StoreRequest } from '../contract/backup-task.ts'
import { RepositoryFiles } from './repository-files.ts'

const HEARTBEAT_MS = 10_000
const LIST_ITEM_FILES_MAX = 1_000

export interface RepositoryGrant {
  name: string
  node: NodeId
  access: StoreAccess
}

export interface HostedRepositoriesNeeds {
  clock: Clock
  /** Fetches a file from the node that wants to store it, because a call can stream only its result. */
  fetchUpload(from: NodeId, upload: string, signal: AbortSignal): Promise<AsyncIterable<Uint8Array>>
}

/** The repositories that this node stores for `node:NAME` destinations. It never receives their keys. */
export class HostedRepositories {
  readonly #needs: HostedRepositoriesNeeds
  readonly #root: string
  readonly #grants = new Set<RepositoryGrant>()
  /** An upload can outlast its grant, which the leader renews after a lost connection. */
  readonly #writes = new Set<{ name: string }>()

  constructor(needs: HostedRepositoriesNeeds, root: string) {
    this.#needs = needs
    this.#root = root
  }

  /** Lets one node use one repository for as long as the leader reads this stream. */
  async *grant(grant: RepositoryGrant, signal: AbortSignal): AsyncGenerator<{ path: string }> {
    const path = join(this.#root, grant.name)
    const revoke = (): void => void this.#grants.delete(grant)
    const isInUse = [...this.#grants, ...this.#writes].some(({ name }) => name === grant.name)
    if (!isInUse) await new RepositoryFiles(path).discardIncoming()
    signal.throwIfAborted()
    this.#grants.add(grant)
    signal.addEventListener('abort', revoke)
    try {
      for (;;) {
        yield { path }
        await delay(this.#needs.clock, HEARTBEAT_MS, signal)
      }
    } finally {
      revoke()
    }
  }

  /** @throws {RpcError} P2P_RPC_ACCESS_DENIED unless a grant covers the request */
  serve(node: NodeId, name: string, request: StoreRequest, signal: AbortSignal): AsyncIterable<StoreItem> {
    const isCovered = [...this.#grants].some(
      (grant) => grant.node === node && grant.name === name && allows(grant.access, request),
    )
    if (isCovered) return this.#serve(node, name, request, signal)
    throw new RpcError('P2P_RPC_ACCESS_DENIED', `Node ${node} may not ${request.op} files of the backups of ${name}`)
  }

  async *#serve(node: NodeId, name: string, request: StoreRequest, signal: AbortSignal): AsyncGenerator<StoreItem> {
    const files = new RepositoryFiles(join(this.#root, name))
    const write = { name }
    if (request.op === 'write') this.#writes.add(write)
    try {
      switch (request.op) {
        case 'create':
          return await files.create()
        case 'delete':
          return await files.delete(request.path)
        case 'check':
          return yield* files.check()
        case 'list':
          for await (const listed of files.list(request.type))
            while (listed.length > 0) yield { files: listed.splice(0, LIST_ITEM_FILES_MAX) }
          return
        case 'write':
          return yield* this.#withHeartbeats(
            files.write(request.path, await this.#needs.fetchUpload(node, request.upload, signal)),
          )
        case 'read':
        case 'stat': {
          const size = await files.size(request.path)
          if (size === undefined) return
          yield { size }
          if (request.op === 'read') yield* files.read(request.path, { start: request.start, end: request.end })
        }
      }
    } catch (error) {
      throw error instanceof P2PError ? error : new DeployError('P2P_DEPLOY_REFUSED', messageOf(error))
    } finally {
      this.#writes.delete(write)
    }
  }

  async *#withHeartbeats(work: Promise<void>): AsyncGenerator<StoreItem> {
    const done = new AbortController()
    work.finally(() => done.abort()).catch(() => {})
    while (!done.signal.aborted) {
      await delay(this.#needs.clock, HEARTBEAT_MS, done.signal).catch(() => {})
      yield {}
    }
    await work
  }
}

function allows(access: StoreAccess, request: StoreRequest): boolean {
  if (request.op === 'delete') return access === 'full' || (access === 'append' && request.path.startsWith('locks/'))
  return access !== 'read' || (request.op !== 'write' && request.op !== 'create')
}
