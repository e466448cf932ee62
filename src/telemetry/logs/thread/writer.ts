import { DatabaseSync, type StatementSync } from 'node:sqlite'
import {
  cachedStatements,
  DATABASE_BUSY_MS,
  inTransaction,
  numberFrom,
  prepareDatabase,
  useSchema,
} from '../../../base/services/prepare-database.ts'
import type { NodeId } from '../../../base/cluster/identity.ts'
import { MINUTE_MS } from '../../../base/time.ts'
import type { CallsOf, CommitJob, CommitResult, Eviction, LineCounts, LineRow, StoreState } from './messages.ts'
import { type LineCondition, LineShares } from './line-shares.ts'
import { LINES_SCHEMA, ROW_BYTES, SCHEMA_VERSION, SERVICES_SCHEMA, TRACES_SCHEMA } from './schema.ts'
import { excessTraceLines } from './trace-lines.ts'
import { ProjectIndex } from '../../../base/services/project-index.ts'

/** Number of epochs (node process IDs) tracked per node. A node never goes back to an earlier epoch. */
const EPOCHS_MAX = 16
/** Maximum number of logger names stored per node. A limit is needed because the names come from other nodes. */
const LOGGERS_MAX = 1_000
/** Number of lines deleted per step. Writes wait for the current step to finish. */
const REMOVE_LINES = 2_000
/** Number of lines deleted per step when a user clears the log. The step is larger because the user is waiting. */
const CLEAR_LINES = 10_000
/** Number of uncounted lines that one step adds to the shares. */
const COUNT_LINES = 10_000

export type WriterCalls = CallsOf<typeof LineWriter>

interface NodeState {
  id: number
  name: NodeId
  lines: number
  bytes: number
  loggers: Set<string>
}

/**
 * Writes log lines to the database. Each batch is one transaction and is durable when `commit` returns. When the file exceeds its size limit,
 * the project with the most data loses the oldest lines of its largest service. Those that log little therefore keep their history.
 */
export class LineWriter {
  #projects = ProjectIndex.EMPTY
  readonly #shares: LineShares
  readonly #prepare: (sql: string) => StatementSync
  readonly #db: DatabaseSync
  readonly #bytesMax: number
  readonly #nodes = new Map<NodeId, NodeState>()
  readonly #insertLine: StatementSync
  readonly #insertNode: StatementSync
  readonly #updateNode: StatementSync
  readonly #putEpoch: StatementSync
  readonly #dropEpochs: StatementSync
  readonly #putLogger: StatementSync
  readonly #putMinute: StatementSync

  /** The file must already exist. @throws SQLite errors */
  constructor({ path, bytesMax }: { path: string; bytesMax: number }) {
    this.#bytesMax = bytesMax
    let shares!: LineShares
    this.#db = prepareDatabase(new DatabaseSync(path, { timeout: DATABASE_BUSY_MS }), (db) => {
      // With these journal and sync settings, a commit needs only one append and one sync. The write-ahead log is truncated whenever it has
      // grown too large.
      db.exec(`
        PRAGMA page_size = 8192; PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA cache_size = -4096;
        PRAGMA wal_autocheckpoint = 2000; PRAGMA journal_size_limit = 33554432; PRAGMA temp_store = MEMORY;
      `)
      useSchema(db, SCHEMA_VERSION, `${LINES_SCHEMA} ${SERVICES_SCHEMA};`)
      shares = new LineShares(db)
    })
    this.#shares = shares
    this.#prepare = cachedStatements(this.#db)
    this.#insertLine = this.#db.prepare('INSERT INTO lines VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)')
    this.#insertNode = this.#db.prepare('INSERT INTO nodes (name, lines, bytes) VALUES (?, 0, 0) RETURNING id')
    this.#updateNode = this.#db.prepare('UPDATE nodes SET lines = ?, bytes = ? WHERE id = ?')
    this.#putEpoch = this.#db.prepare(
      'INSERT INTO epochs VALUES (?, ?, ?, ?) ON CONFLICT DO UPDATE SET last = excluded.last, used = excluded.used',
    )
    this.#dropEpochs = this.#db.prepare(
      'DELETE FROM epochs WHERE node = ? AND used < (SELECT used FROM epochs WHERE node = ? ORDER BY used DESC LIMIT 1 OFFSET ?)',
    )
    this.#putLogger = this.#db.prepare('INSERT OR IGNORE INTO loggers VALUES (?, ?)')
    this.#putMinute = this.#db.prepare(
      'INSERT INTO minutes VALUES (?, ?, ?) ON CONFLICT DO UPDATE SET first = min(first, excluded.first), last = max(last, excluded.last)',
    )
    this.#load()
  }

  contents(): StoreState {
    const epochs = this.#db
      .prepare('SELECT name AS nodeId, epoch, last FROM epochs JOIN nodes ON nodes.id = node ORDER BY used')
      .all() as StoreState['epochs']
    const latest = Math.max(
      numberFrom(this.#db, 'SELECT coalesce(max(id), 0) FROM lines'),
      // Cursors of deleted lines are never reused, because readers resume after the last cursor they saw.
      numberFrom(this.#db, 'SELECT coalesce(max(used), 0) FROM epochs'),
    )
    const nodes = [...this.#nodes.values()].map(({ name, lines }) => ({ nodeId: name, lines }))
    return { latest, nodes, epochs: epochs.map((row) => ({ ...row })) }
  }

  /** Stores the lines atomically. `projects` has each service's project. If it is omitted, the last one still applies. */
  commit({ jobs, projects }: { jobs: CommitJob[]; projects?: ReadonlyMap<string, string> }): CommitResult {
    if (projects) this.#projects = new ProjectIndex(projects)

    const added = jobs.reduce((sum, { rows }) => sum + rows.length, 0)
    const isCounted = this.#transaction(() => {
      for (const job of jobs) this.#store(job)
      return this.#shares.count(added + COUNT_LINES)
    })
    // Partial counts could make a quiet project look like the largest.
    return isCounted && this.#usedBytes() > this.#bytesMax
      ? this.#transaction(() => this.#removeExcess(added))
      : { removed: [], evictions: [] }
  }

  /** Deletes one chunk of the lines that are too old or, after those, of the traces that exceed their budget. */
  expire({ beforeMs }: { beforeMs: number }): LineCounts & { isDone: boolean } {
    const old = this.#removeOld(beforeMs)
    if (!old.isDone) return old

    // Indexing an existing store reads all of it, which must not delay or prevent opening it.
    this.#db.exec(`${TRACES_SCHEMA}; ${SERVICES_SCHEMA}`)

    const excess = excessTraceLines(this.#db, this.#projects, this.#bytesMax)
    return excess ? { removed: [...old.removed, ...this.#remove(excess)], isDone: false } : old
  }

  /** Deletes one chunk of the oldest lines received before the given time, and adds a chunk of any uncounted lines to the shares. */
  #removeOld(beforeMs: number): LineCounts & { isDone: boolean } {
    const isCounted = this.#transaction(() => {
      this.#db.exec('DELETE FROM minutes WHERE last < (SELECT min(id) FROM lines)')
      return this.#shares.count(COUNT_LINES)
    })
    const boundary = this.#db
      .prepare(
        `SELECT max(id) AS id, count(*) AS lines FROM (SELECT id, received FROM lines ORDER BY id LIMIT ${REMOVE_LINES}) WHERE received < ?`,
      )
      .get(beforeMs) as { id: number | null; lines: number }
    if (boundary.id === null) return { removed: [], isDone: isCounted }
    const removed = this.#remove(['l.id <= ? AND l.received < ?', boundary.id, beforeMs])
    return { removed, isDone: isCounted && boundary.lines < REMOVE_LINES }
  }

  /**
   * Deletes one chunk of the lines up to a cursor, for one node or all nodes. Each node's last sequence number is retained, so that deleted
   * lines do not reappear if a node sends them again.
   */
  clear({ nodeId, upTo }: { nodeId: NodeId | undefined; upTo: number }): LineCounts & { isDone: boolean } {
    const nodes = [...this.#nodes.values()].filter((node) => nodeId === undefined || node.name === nodeId)
    for (const node of nodes) {
      const removed = this.#removeOldestOf(node, CLEAR_LINES, upTo)
      if (removed > 0) return { removed: [[node.name, removed]], isDone: false }
    }
    return { removed: [], isDone: true }
  }

  close(): void {
    this.#db.close()
  }

  #store({ nodeId, epoch, last, rows }: CommitJob): void {
    const node = this.#nodeOf(nodeId)
    const minutes = new Map<number, { first: number; last: number }>()
    let cursor = 0
    for (const row of rows) {
      cursor = row[0]
      this.#insertRow(node, row)
      const minute = Math.floor(row[3] / MINUTE_MS)
      const span = minutes.get(minute)
      if (span) span.last = cursor
      else minutes.set(minute, { first: cursor, last: cursor })
    }
    for (const [minute, span] of minutes) this.#putMinute.run(minute, span.first, span.last)
    this.#updateNode.run(node.lines, node.bytes, node.id)
    this.#putEpoch.run(node.id, epoch, last, cursor)
    this.#dropEpochs.run(node.id, node.id, EPOCHS_MAX - 1)
  }

  #insertRow(node: NodeState, row: LineRow): void {
    const [cursor, , seq, time, received, offset, rank, logger, message, fields, trace] = row
    this.#insertLine.run(cursor, node.id, seq, time, received, offset, rank, logger, message, fields, trace)
    node.lines++
    node.bytes += ROW_BYTES + message.length + fields.length
    if (node.loggers.has(logger) || node.loggers.size >= LOGGERS_MAX) return
    node.loggers.add(logger)
    this.#putLogger.run(node.id, logger)
  }

  #nodeOf(name: NodeId): NodeState {
    const known = this.#nodes.get(name)
    if (known) return known
    const { id } = this.#insertNode.get(name) as { id: number }
    const node: NodeState = { id, name, lines: 0, bytes: 0, loggers: new Set() }
    this.#nodes.set(name, node)
    return node
  }

  /**
   * Deletes lines while the file is over its size limit. One call deletes no more than about twice as many lines as were just added, so that
   * the next batch is not delayed.
   */
  #removeExcess(added: number): CommitResult {
    const removed = [] as [NodeId, number][]
    const evictions = [] as Eviction[]
    for (let lines = 0; lines <= added && this.#usedBytes() > this.#bytesMax; ) {
      const share = this.#shares.largest(this.#projects)
      if (!share) break
      const oldest = this.#shares.oldestOf(share, Math.ceil(share.lines / 10))
      const counts = oldest ? this.#remove(oldest.condition) : []
      removed.push(...counts)
      lines += counts[0]?.[1] ?? 1
      if (oldest && share.service !== '') evictions.push({ service: share.service, last: oldest.last })
    }
    return { removed, evictions }
  }

  #usedBytes(): number {
    const pages = numberFrom(this.#db, 'PRAGMA page_count') - numberFrom(this.#db, 'PRAGMA freelist_count')
    return pages * numberFrom(this.#db, 'PRAGMA page_size')
  }

  #removeOldestOf(node: NodeState, count: number, upTo: number): number {
    const { last } = this.#db
      .prepare('SELECT max(id) AS last FROM (SELECT id FROM lines WHERE node = ? AND id <= ? ORDER BY id LIMIT ?)')
      .get(node.id, upTo, count) as { last: number | null }
    if (last === null) return 0
    const removed = this.#remove(['l.node = ? AND l.id <= ?', node.id, last])
    return removed[0]?.[1] ?? 0
  }

  /** Deletes the lines that match `condition` and updates the per-node counts. */
  #remove([condition, ...values]: LineCondition): [NodeId, number][] {
    const sums = this.#prepare(
      `SELECT nodes.name AS name, count(*) AS lines, sum(${ROW_BYTES} + length(message) + length(fields)) AS bytes
         FROM lines l CROSS JOIN nodes ON nodes.id = l.node WHERE ${condition} GROUP BY +l.node`,
    ).all(...values) as { name: NodeId; lines: number; bytes: number }[]
    this.#transaction(() => {
      this.#shares.subtract([condition, ...values])
      this.#prepare(`DELETE FROM lines AS l WHERE ${condition}`).run(...values)
      for (const { name, lines, bytes } of sums) {
        const node = this.#nodeOf(name)
        node.lines -= lines
        node.bytes = node.lines > 0 ? Math.max(0, node.bytes - bytes) : 0
        this.#updateNode.run(node.lines, node.bytes, node.id)
      }
    })
    return sums.map(({ name, lines }) => [name, lines])
  }

  /** Runs `work` in a transaction, joining the current one if there is one. Reloads the cached node state after a failure. */
  #transaction<T>(work: () => T): T {
    if (this.#db.isTransaction) return work()
    try {
      return inTransaction(this.#db, work)
    } catch (error) {
      this.#load()
      throw error
    }
  }

  #load(): void {
    this.#shares.load()
    this.#nodes.clear()
    const nodes = this.#db.prepare('SELECT id, name, lines, bytes FROM nodes').all() as unknown as NodeState[]
    for (const node of nodes) this.#nodes.set(node.name, { ...node, loggers: new Set() })
    const byId = new Map([...this.#nodes.values()].map((node) => [node.id, node]))
    for (const { node, name } of this.#db.prepare('SELECT node, name FROM loggers').all() as {
      node: number
      name: string
    }[]) {
      byId.get(node)?.loggers.add(name)
    }
  }
}
