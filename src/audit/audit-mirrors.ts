import { join } from 'node:path'
import type { AuditMirrors, AuditQuery, AuditRecord } from '../base/logging/audit.ts'
import { utf8 } from '../base/binary/bytes.ts'
import { RpcError } from '../base/errors.ts'
import type { Files } from '../base/files.ts'
import { isNodeId, type NodeId } from '../base/cluster/identity.ts'
import { SerialQueue } from '../base/async/serial-queue.ts'
import { auditFile, type AuditDirectory, listAuditFiles } from './audit-files.ts'
import { findRecords } from './audit-query.ts'

interface Limits {
  fileBytesMax: number
  filesMax: number
}

/** A mirror is named after its node. If the node's log starts again, as after a reinstall, the next mirror is `NODE~2`. */
const NAME = /^([^~]+)(?:~(\d+))?$/

/** The other coordinators' audit records, as JSON lines in one directory per mirror. They have no MAC, because each node has its own key. */
export class StoredAuditMirrors implements AuditMirrors {
  readonly #files: Files
  readonly #directory: string
  readonly #limits: Limits
  readonly #writes = new SerialQueue()
  /** For each node, the number of its newest mirror and the last record in that mirror. */
  readonly #ends = new Map<NodeId, { number: number; last: AuditRecord | undefined }>()

  constructor({ files, directory }: AuditDirectory, limits: Limits) {
    this.#files = files
    this.#directory = directory
    this.#limits = limits
  }

  async add(nodeId: NodeId, records: readonly AuditRecord[]): Promise<void> {
    if (records.length === 0) return
    await this.#writes.run(async () => {
      let { number, last } = this.#ends.get(nodeId) ?? (await this.#findEnd(nodeId))
      // If a write fails, the end is read from the disk again.
      this.#ends.delete(nodeId)
      const added = new Map<number, AuditRecord[]>()
      for (const record of records) {
        if (last && record.seq <= last.seq) {
          if (record.time <= last.time) continue
          number++
        }
        last = record
        added.set(number, [...(added.get(number) ?? []), record])
      }
      for (const [each, some] of added) await this.#append(this.#placeOf(nameOf(nodeId, each)), some)
      this.#ends.set(nodeId, { number, last })
    })
  }

  async names(): Promise<string[]> {
    const entries = await this.#files.list(this.#directory)
    return entries.filter((name) => isNodeId(NAME.exec(name)?.[1] ?? '') && !/^audit-\d{6}\.log/.test(name)).sort()
  }

  async query(name: string, query: AuditQuery): Promise<AuditRecord[]> {
    const names = await this.names()
    if (names.includes(name)) return findRecords(this.#placeOf(name), query)
    throw new RpcError(
      'P2P_HTTP_NOT_FOUND',
      `This node has no copy of that audit log. Copies: ${names.join(', ') || 'none'}`,
    )
  }

  #placeOf(name: string): AuditDirectory {
    return { files: this.#files, directory: join(this.#directory, name) }
  }

  async #findEnd(nodeId: NodeId): Promise<{ number: number; last: AuditRecord | undefined }> {
    const numbers = (await this.names()).flatMap((name) => {
      const [, owner, number = 1] = NAME.exec(name) ?? []
      return owner === nodeId ? Number(number) : []
    })
    if (numbers.length === 0) return { number: 1, last: undefined }
    const number = Math.max(...numbers)
    const [last] = await findRecords(this.#placeOf(nameOf(nodeId, number)), { limit: 1 })
    return { number, last }
  }

  async #append(place: AuditDirectory, records: readonly AuditRecord[]): Promise<void> {
    const { files, directory } = place
    const { fileBytesMax, filesMax } = this.#limits
    await files.makeDirectory(directory)
    const all = await listAuditFiles(place)
    const newest = all.at(-1)
    const size = (newest && (await files.facts(newest.path))?.sizeBytes) ?? 0
    const isNew = !newest || size >= fileBytesMax
    const file = await files.open(isNew ? auditFile(directory, (newest?.number ?? 0) + 1).path : newest.path, 'rw')
    try {
      const offset = isNew ? 0 : size
      // A power cut may have left the last line unfinished.
      const isTorn = offset > 0 && (await file.read(offset - 1, 1))[0] !== 10
      await file.write(
        offset,
        utf8(`${isTorn ? '\n' : ''}${records.map((record) => `${JSON.stringify(record)}\n`).join('')}`),
      )
      await file.sync()
    } finally {
      await file.close()
    }
    if (!isNew) return
    await files.syncDirectory(directory)
    await files.syncDirectory(this.#directory)
    for (const { path } of all.slice(0, Math.max(0, all.length + 1 - filesMax))) await files.remove(path)
  }
}

function nameOf(nodeId: NodeId, number: number): string {
  return number === 1 ? nodeId : `${nodeId}~${number}`
}
