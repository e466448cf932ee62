/* Garage lists the blocks that a server should have but could not fetch. This finds out which objects they belong to, if any. */
import { z } from 'zod'
import type { GarageAdmin } from './garage-admin.ts'

/** Each lookup costs the server two password hashes. The rest waits for the next call. */
const LOOKUPS_MAX = 25
/** Objects with equal contents share a block. */
const KEYS_PER_BLOCK_MAX = 20

const BLOCK_ERRORS = z.array(z.object({ blockHash: z.string(), refcount: z.int() }))
const OWNER = z.object({ bucketId: z.string().nullish(), key: z.string().nullish() })
const BLOCK_INFO = z.object({
  versions: z.array(
    z.object({
      versionId: z.string(),
      versionDeleted: z.boolean(),
      backlink: z.object({ object: OWNER.optional(), upload: OWNER.optional() }).nullish(),
    }),
  ),
})
const OBJECT_INFO = z.object({
  versions: z.array(z.object({ uuid: z.string(), uploading: z.boolean(), aborted: z.boolean() })),
})

/** Maps the hash of each failed block to the number of versions that name it. */
export type BlockErrors = ReadonlyMap<string, number>

export interface BlockOwners {
  /** The keys of the objects that need each block. The blocks of unfinished uploads are left out. */
  keys: Map<string, readonly string[]>
  /** False if there were too many to look all of them up. */
  isComplete: boolean
}

export class FailedBlocks {
  readonly #admin: GarageAdmin
  readonly #known = new Map<string, { refcount: number; keys: readonly string[] }>()

  constructor(admin: GarageAdmin) {
    this.#admin = admin
  }

  /** @param server its ID, or `self` */
  async on(server: string): Promise<BlockErrors> {
    const errors = await this.#admin.callOn(server, 'ListBlockErrors', BLOCK_ERRORS)
    return new Map(errors.flatMap(({ blockHash, refcount }) => (refcount > 0 ? [[blockHash, refcount]] : [])))
  }

  /** Splits this server's failed blocks into those that all of the other servers lack too, and the rest. */
  async compare(others: readonly string[]): Promise<{ nowhere: BlockErrors; elsewhere: BlockErrors }> {
    const own = await this.on('self')
    for (const hash of this.#known.keys()) if (!own.has(hash)) this.#known.delete(hash)

    let lacking = new Set(own.keys())
    for (const server of others) if (lacking.size > 0) lacking = lacking.intersection(await this.on(server))

    const nowhere = new Map(own.entries().filter(([hash]) => lacking.has(hash)))
    const elsewhere = new Map(own.entries().filter(([hash]) => !lacking.has(hash)))
    return { nowhere, elsewhere }
  }

  async ownersOf(blocks: BlockErrors): Promise<BlockOwners> {
    const owners: BlockOwners = { keys: new Map(), isComplete: true }
    let lookups = 0
    for (const [hash, refcount] of blocks) {
      let known = this.#known.get(hash)
      if (known?.refcount !== refcount) {
        if (++lookups > LOOKUPS_MAX) {
          owners.isComplete = false
          continue
        }
        known = { refcount, keys: await this.#keysOf(hash) }
        this.#known.set(hash, known)
      }
      if (known.keys.length > 0) owners.keys.set(hash, known.keys)
    }
    return owners
  }

  async #keysOf(blockHash: string): Promise<string[]> {
    const { versions } = await this.#admin.callOn('self', 'GetBlockInfo', BLOCK_INFO, { blockHash })
    const keys = new Set<string>()
    for (const { versionId, versionDeleted, backlink } of versions) {
      const { bucketId, key } = backlink?.object ?? backlink?.upload ?? {}
      if (versionDeleted || !bucketId || !key || keys.size >= KEYS_PER_BLOCK_MAX) continue
      if (await this.#isCurrent(bucketId, key, versionId)) keys.add(key)
    }
    return [...keys]
  }

  /** Whether a client gets this version when it reads the key. Garage lists the versions from old to new. */
  async #isCurrent(bucketId: string, key: string, versionId: string): Promise<boolean> {
    const query = new URLSearchParams({ bucketId, key }).toString()
    const object = OBJECT_INFO.optional().parse(await this.#admin.call(`InspectObject?${query}`, { tolerated: 404 }))
    return object?.versions.findLast(({ uploading, aborted }) => !uploading && !aborted)?.uuid === versionId
  }
}
