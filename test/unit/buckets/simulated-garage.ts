/*
 * A model of Garage's admin API, whose state is in the real data directory. It is as weak as Garage may be: a write reaches only the two
 * copies that must confirm it, and nothing else is copied until a node asks for that.
 */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { LAYOUT_FILE } from '../../../src/buckets/agent/bucket-spec.ts'
import { STORE_FILES } from '../../../src/buckets/contract/garage.ts'

/** The index's entry for the bucket itself. */
export const BUCKET_ENTRY = 'the bucket'
export const INDEX_FILE = `${STORE_FILES.meta}/db.json`
export const BLOCKS_FILE = 'garage/blocks/all.json'

interface Layout {
  version: number
  roles: Record<string, string[]>
  /** The servers of the previous version, which answer reads until the new one has the index. */
  previous?: string[] | undefined
}

interface RoleChange {
  id: string
  tags?: string[]
}

let created = 0

export class SimulatedGarage {
  readonly id: string
  readonly #directory: string
  readonly #quorum: number
  readonly #peers: () => SimulatedGarage[]
  #staged: RoleChange[] = []
  #repairs = 0

  /** @param peers returns the servers to which it is connected */
  constructor(directory: string, hasCopies: boolean, peers: () => SimulatedGarage[]) {
    this.#directory = directory
    this.#quorum = hasCopies ? 2 : 1
    this.#peers = peers
    this.id = this.#read(STORE_FILES.key, (++created).toString(16).padStart(64, '0'))
    this.#write(STORE_FILES.key, this.id)

    const count = Object.keys(this.#ownLayout().roles).length
    if (count > 0 && count > 1 !== hasCopies) throw new Error('its layout is for another number of copies')
  }

  get index(): string[] {
    return this.#read<string[]>(INDEX_FILE, [])
  }

  get blocks(): string[] {
    return this.#read<string[]>(BLOCKS_FILE, [])
  }

  health(): 'whole' | 'degraded' | 'unavailable' {
    const { roles, previous } = this.#layout()
    const up = this.#up(Object.keys(roles))
    if (up.length < this.#quorum || this.#up(previous ?? Object.keys(roles)).length < this.#quorum) return 'unavailable'
    return up.length === Object.keys(roles).length ? 'whole' : 'degraded'
  }

  /** @param turn chooses the other server */
  put(key: string, turn: number): void {
    const { roles, previous } = this.#layout()
    for (const ids of [Object.keys(roles), previous ?? []])
      for (const server of this.#quorumOf(ids, turn)) server.#store([key], [key])
  }

  /** Lists the keys that a client can read. */
  readable(turn: number): string[] {
    const { roles, previous } = this.#layout()
    const listed = this.#quorumOf(previous ?? Object.keys(roles), turn).flatMap(({ index }) => index)
    const blocks = new Set([this, ...this.#peers()].flatMap((server) => server.blocks))
    return listed.filter((key) => blocks.has(key))
  }

  call(endpoint: string, body: unknown): unknown {
    const [name = '', query = ''] = endpoint.split('?')
    const result = this.#answer(name, body)
    return query.startsWith('node=') ? { success: { [this.id]: result }, error: {} } : result
  }

  #answer(name: string, body: unknown): unknown {
    switch (name) {
      case 'GetNodeInfo':
        return { nodeId: this.id, garageVersion: 'v2.5.0' }
      case 'GetClusterStatus':
        return this.#status()
      case 'UpdateClusterLayout':
        return (this.#staged = (body as { roles: RoleChange[] }).roles)
      case 'ApplyClusterLayout':
        return this.#apply()
      case 'ClusterLayoutSkipDeadNodes':
        return this.#endDraining()
      case 'CreateBucket':
        return this.put(BUCKET_ENTRY, 0)
      case 'GetBucketInfo':
        return this.readable(0).includes(BUCKET_ENTRY) ? this.#bucket() : undefined
      case 'LaunchRepairOperation':
        return (body as { repairType: string }).repairType === 'tables' ? this.#sendIndex() : this.#fetchBlocks()
      case 'ListWorkers':
        return this.#workers()
      case 'ListBlockErrors':
        return []
      default:
        return null
    }
  }

  #status(): object {
    const { version, roles, previous = [] } = this.#layout()
    const connected = [this, ...this.#peers()].map(({ id }) => id)
    const nodes = [...new Set([...connected, ...Object.keys(roles), ...previous])].map((id) => ({
      id,
      isUp: connected.includes(id),
      role: roles[id] && { tags: roles[id] },
      draining: previous.includes(id) && !roles[id],
    }))
    return { layoutVersion: version, nodes }
  }

  #apply(): void {
    const { version, roles, previous } = this.#layout()
    const kept = this.#staged.flatMap(({ id, tags }) => (tags ? [[id, tags]] : []))
    const before = version > 0 ? Object.keys(roles) : undefined
    this.#write(LAYOUT_FILE, { version: version + 1, roles: Object.fromEntries(kept), previous: previous ?? before })
  }

  /** Garage refuses this until the remaining servers have sent their index. */
  #endDraining(): void {
    const layout = this.#layout()
    const remaining = this.#up(Object.keys(layout.roles))
    if (remaining.length < 3) return

    for (const server of remaining) server.#sendIndex()
    for (const server of remaining) server.#write(LAYOUT_FILE, { ...layout, previous: undefined })
  }

  #bucket(): object {
    const usage = { objects: this.index.length, bytes: this.index.length, unfinishedUploads: 0 }
    return { id: 'bucket', websiteAccess: false, keys: [], quotas: {}, ...usage }
  }

  #sendIndex(): null {
    for (const server of this.#up(Object.keys(this.#layout().roles))) server.#store(this.index, [])
    return null
  }

  #fetchBlocks(): null {
    this.#repairs++
    return null
  }

  /** It fetches blocks while it is being watched. */
  #workers(): object[] {
    const available = new Set(this.#peers().flatMap(({ blocks }) => blocks))
    this.#store(
      [],
      this.index.filter((key) => available.has(key)),
    )

    const queueLength = new Set(this.index).difference(new Set(this.blocks)).size
    return [
      { name: 'object Merkle', state: 'idle' },
      { name: 'object sync', state: 'idle' },
      { name: 'Block resync worker #1', state: queueLength > 0 ? 'busy' : 'idle', queueLength },
      ...Array.from({ length: this.#repairs }, () => ({ name: 'Block repair worker', state: 'done' })),
    ]
  }

  #store(keys: readonly string[], blocks: readonly string[]): void {
    if (keys.length > 0) this.#write(INDEX_FILE, [...new Set([...this.index, ...keys])])
    if (blocks.length > 0) this.#write(BLOCKS_FILE, [...new Set([...this.blocks, ...blocks])])
  }

  #up(ids: readonly string[]): SimulatedGarage[] {
    return [this, ...this.#peers()].filter(({ id }) => ids.includes(id))
  }

  /** A server always asks itself. */
  #quorumOf(ids: readonly string[], turn: number): SimulatedGarage[] {
    const [first, ...others] = this.#up(ids)
    return [first ?? [], others[turn % others.length] ?? []].flat().slice(0, this.#quorum)
  }

  /** The newest layout spreads to every connected server. */
  #layout(): Layout {
    const own = this.#ownLayout()
    const rank = ({ version, previous }: Layout): number => 2 * version + Number(!previous)
    const [newest = own] = [own, ...this.#peers().map((peer) => peer.#ownLayout())].sort((a, b) => rank(b) - rank(a))
    if (newest !== own) this.#write(LAYOUT_FILE, newest)
    return newest
  }

  #ownLayout(): Layout {
    return this.#read<Layout>(LAYOUT_FILE, { version: 0, roles: {} })
  }

  #read<Value>(file: string, otherwise: Value): Value {
    const path = join(this.#directory, file)
    return existsSync(path) ? (JSON.parse(readFileSync(path, 'utf8')) as Value) : otherwise
  }

  #write(file: string, value: unknown): void {
    const path = join(this.#directory, file)
    mkdirSync(dirname(path), { recursive: true })
    writeFileSync(path, JSON.stringify(value))
  }
}
