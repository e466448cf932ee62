import type { DatabaseSync, SQLInputValue, StatementSync } from 'node:sqlite'
import { largestShare } from '../../../base/services/fair-share.ts'
import { cachedStatements, numberFrom } from '../../../base/services/prepare-database.ts'
import { guessProject, type ProjectIndex } from '../../../base/services/project-index.ts'
import { BYTES_OF_LINE, SHARE_OF_LINE, SHARES_SCHEMA } from './schema.ts'

/** Lines are counted in blocks of this many cursors, so that finding a service's oldest lines reads only one block. */
const BLOCK_LINES = 1_024

/** The lines of one service on one node. `service` is empty for the node's own lines. */
export interface Share {
  node: number
  service: string
  lines: number
  bytes: number
}

type BlockShare = Share & { block: number }

/** An SQL condition on the `lines` table (aliased as `l`), and its parameter values. */
export type LineCondition = [sql: string, ...values: SQLInputValue[]]

/**
 * Counts how much of the log each service holds. The counts are derived from the lines, in steps, so a file without them
 * needs no migration. Call the methods that write within a transaction.
 */
export class LineShares {
  readonly #db: DatabaseSync
  readonly #shares = new Map<string, Share>()
  readonly #prepare: (sql: string) => StatementSync
  /** Cursor of the last line that has been counted. */
  #counted = 0

  constructor(db: DatabaseSync) {
    this.#db = db
    db.exec(SHARES_SCHEMA)
    this.#prepare = cachedStatements(db)
  }

  load(): void {
    this.#counted = numberFrom(this.#db, 'SELECT coalesce(max(counted), 0) FROM shares_progress')
    this.#shares.clear()
    const sums = 'SELECT node, service, sum(lines) AS lines, sum(bytes) AS bytes FROM shares GROUP BY node, service'
    for (const share of this.#db.prepare(sums).all() as unknown as Share[]) this.#addToTotal(share)
  }

  /** Counts lines that have not been counted yet. @returns whether there are no more */
  count(linesMax: number): boolean {
    const { last, lines } = this.#prepare(
      'SELECT max(id) AS last, count(*) AS lines FROM (SELECT id FROM lines WHERE id > ? ORDER BY id LIMIT ?)',
    ).get(this.#counted, linesMax) as { last: number | null; lines: number }
    if (last === null) return true
    for (const share of this.#prepareSums('l.id > ?').all(this.#counted, last) as unknown as BlockShare[])
      this.#add(share)
    this.#prepare('INSERT OR REPLACE INTO shares_progress VALUES (1, ?)').run((this.#counted = last))
    return lines < linesMax
  }

  /** Call this before deleting the lines. */
  subtract([condition, ...values]: LineCondition): void {
    const sums = this.#prepareSums(condition).all(...values, this.#counted) as unknown as BlockShare[]
    for (const share of sums) this.#subtract(share)
  }

  /**
   * Returns the share that loses lines first. The nodes' own lines count as one project, together with those of unknown services, so a node
   * cannot gain space by inventing names.
   */
  largest(projects: ProjectIndex): Share | undefined {
    const holderOf = ({ node, service }: Share): string[] => {
      const project = projects.find(service)
      return project === undefined
        ? ['', String(node), guessProject(service), service]
        : [project, service, String(node)]
    }
    return largestShare([...this.#shares.values()], holderOf, ({ bytes }) => bytes)[0]
  }

  /** Selects some of a share's oldest lines. @returns undefined if its counts were wrong, which this corrects */
  oldestOf({ node, service }: Share, linesMax: number): { condition: LineCondition; last: number } | undefined {
    const oldest = this.#prepare('SELECT * FROM shares WHERE node = ? AND service = ? ORDER BY block LIMIT 1').get(
      node,
      service,
    ) as unknown as BlockShare
    const first = oldest.block * BLOCK_LINES
    // The plus keeps SQLite from using the index of nodes, which would not limit the search to the block.
    const { ids, last } = this.#prepare(
      `SELECT json_group_array(id) AS ids, max(id) AS last FROM (SELECT id FROM lines l
       WHERE l.id BETWEEN ? AND ? AND +l.node = ? AND coalesce(${SHARE_OF_LINE}, '') = ? ORDER BY id LIMIT ?)`,
    ).get(first, first + BLOCK_LINES - 1, node, service, linesMax) as { ids: string; last: number | null }
    if (last !== null) return { condition: ['l.id IN (SELECT value FROM json_each(?))', ids], last }
    // Otherwise the caller would pick this share forever.
    this.#subtract(oldest)
    return undefined
  }

  /** The statement's last parameter is the highest cursor to include. */
  #prepareSums(condition: string): StatementSync {
    return this.#prepare(
      `SELECT l.node AS node, coalesce(${SHARE_OF_LINE}, '') AS service, l.id / ${BLOCK_LINES} AS block, count(*) AS lines,
       sum(${BYTES_OF_LINE}) AS bytes FROM lines l WHERE ${condition} AND l.id <= ? GROUP BY +l.node, 2, 3`,
    )
  }

  #subtract(share: BlockShare): void {
    this.#add({ ...share, lines: -share.lines, bytes: -share.bytes })
    this.#prepare('DELETE FROM shares WHERE node = ? AND service = ? AND block = ? AND lines <= 0').run(
      share.node,
      share.service,
      share.block,
    )
  }

  #add(share: BlockShare): void {
    this.#prepare(
      'INSERT INTO shares VALUES (?, ?, ?, ?, ?) ON CONFLICT DO UPDATE SET lines = lines + excluded.lines, bytes = bytes + excluded.bytes',
    ).run(share.node, share.service, share.block, share.lines, share.bytes)
    this.#addToTotal(share)
  }

  #addToTotal({ node, service, lines, bytes }: Share): void {
    const key = `${node}/${service}`
    const before = this.#shares.get(key) ?? { lines: 0, bytes: 0 }
    const total = { node, service, lines: before.lines + lines, bytes: before.bytes + bytes }
    if (total.lines > 0) this.#shares.set(key, total)
    else this.#shares.delete(key)
  }
}
