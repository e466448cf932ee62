import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import { DeployError, messageOf } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Clock } from '../../base/time.ts'
import { destinationOf, repositoryAt } from '../contract/service-backups.ts'
import type { RepositoryAccess, StoreItem, StoreRequest } from '../contract/backup-task.ts'
import { RepositoryFiles } from './repository-files.ts'
import { Repository } from './repository.ts'
import { openRestBridge } from './rest-bridge.ts'

export interface DestinationsNeeds {
  clock: Clock
  /** Sends a request to the node that stores a repository. */
  send(to: NodeId, name: string, request: StoreRequest, signal: AbortSignal): Promise<AsyncIterable<StoreItem>>
}

export interface OpenRepository {
  repository: Repository
  /** Has the files read where they are stored. Absent if no node has them on a disk. */
  checkFiles?: () => Promise<AsyncIterable<StoreItem>>
}

/** Gives restic access to each kind of destination. */
export class Destinations {
  readonly #needs: DestinationsNeeds
  readonly #uploads = new Set<{ to: NodeId; bodies: Map<string, AsyncIterable<Uint8Array>> }>()

  constructor(needs: DestinationsNeeds) {
    this.#needs = needs
  }

  async use<T>(access: RepositoryAccess, signal: AbortSignal, work: (open: OpenRepository) => Promise<T>): Promise<T> {
    const { clock } = this.#needs
    const { name, to, password, credentials } = access
    const destination = destinationOf(to)
    const open = (location: string): Repository =>
      new Repository(
        clock,
        location,
        { ...credentials, ...locationOf(location, credentials), RESTIC_PASSWORD: password },
        signal,
      )
    if (destination.kind === 'node') return this.#useNode(destination.nodeId, access, signal, work)
    if (destination.kind === 'url') return work({ repository: open(repositoryAt(to, name)) })
    // The directory is never created, because it may be on a disk that is not mounted.
    if (!(await stat(to).catch(() => undefined))?.isDirectory())
      throw new Error(`The directory ${to} does not exist. Mount or create it, and make it writable by the node's user`)
    const path = join(to, name)
    return work({ repository: open(path), checkFiles: async () => new RepositoryFiles(path).check() })
  }

  /** Returns the body of a request that restic has sent to the bridge. */
  upload(by: NodeId, id: string): AsyncIterable<Uint8Array> {
    const body = [...this.#uploads].find(({ to, bodies }) => to === by && bodies.has(id))?.bodies.get(id)
    if (body) return body
    throw new DeployError('P2P_DEPLOY_BUSY', `No upload ${id} is waiting for node ${by}`)
  }

  async #useNode<T>(
    nodeId: NodeId,
    { name, to, password }: RepositoryAccess,
    signal: AbortSignal,
    work: (open: OpenRepository) => Promise<T>,
  ): Promise<T> {
    const failed = new AbortController()
    const uploads = { to: nodeId, bodies: new Map<string, AsyncIterable<Uint8Array>>() }
    const send = (request: StoreRequest, until: AbortSignal) => this.#needs.send(nodeId, name, request, until)
    const onFailure = (error: unknown): void => failed.abort(new Error(`${to}: ${messageOf(error)}`))
    const bridge = await openRestBridge({ clock: this.#needs.clock, send, uploads: uploads.bodies, onFailure })
    this.#uploads.add(uploads)
    try {
      // The last variable only has the bridge's password masked in errors.
      const env = { RESTIC_REPOSITORY: bridge.url, RESTIC_PASSWORD: password, P2P_BRIDGE_PASSWORD: bridge.password }
      const repository = new Repository(this.#needs.clock, to, env, AbortSignal.any([signal, failed.signal]))
      return await work({ repository, checkFiles: () => send({ op: 'check' }, signal) })
    } finally {
      this.#uploads.delete(uploads)
      bridge.close()
    }
  }
}

/** Before 0.16.1, restic takes the credentials of a REST server only from its URL. */
function locationOf(location: string, credentials: RepositoryAccess['credentials']): Record<string, string> {
  const { RESTIC_REST_USERNAME: user, RESTIC_REST_PASSWORD: password = '' } = credentials
  const [, scheme, rest] = /^(rest:https?:\/\/)([^@]*)$/.exec(location) ?? []
  if (user === undefined || scheme === undefined) return { RESTIC_REPOSITORY: location }
  const encoded = encodeURIComponent(password)
  // The last variable only has that form of the password masked in errors.
  return { RESTIC_REPOSITORY: `${scheme}${encodeURIComponent(user)}:${encoded}@${rest}`, P2P_URL_PASSWORD: encoded }
}
