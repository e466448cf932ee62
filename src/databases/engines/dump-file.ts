import { pipeline, Readable } from 'node:stream'
import { createGunzip } from 'node:zlib'
import { cutText } from '../../base/text/cut-text.ts'
import { messageOf } from '../../base/errors.ts'
import type { Database } from '../../backups/contract/service-backups.ts'
import type { DumpPiece } from './dump-reader.ts'

/** Names both the database into which an import loads, and the account that loads it. */
export const STAGING = 'p2p-import'

const HEAD_BYTES = 512
const NOTES_MAX = 40
const SHOWN_CHARACTERS_MAX = 100

const ORIGINS: readonly [RegExp, Database, string][] = [
  [/^(?:PGDMP|toc\.dat|(?:--\s+)+PostgreSQL database )/, 'postgres', 'PostgreSQL'],
  [/^(?:\/\*.*\s+)?-- (?:MySQL|MariaDB) dump /, 'mysql', 'MySQL or MariaDB'],
  [/^(?:REDIS|VALKEY)\d{3}/, 'redis', 'Redis or Valkey'],
]

/** Files that no server reads, by their first bytes in hexadecimal. */
const UNREADABLE: readonly [RegExp, string][] = [
  [/^$/, 'The dump is empty'],
  [
    /^(?:fffe|feff)/,
    'The dump is in UTF-16, as PowerShell writes redirected output. Let the dump program write the file itself',
  ],
  [
    /^(?:504b0304|425a68|fd377a58|28b52ffd|04224d18|377abcaf|1f8b)/,
    'The dump is compressed, and not just with gzip. Unpack it first',
  ],
  [/^53514c69746520666f726d6174/, 'The file is an SQLite database, which this server cannot read'],
]

/** A dump that a user imports. */
export interface DumpFile {
  /** Its first bytes, as characters. */
  head: string
  bytes: AsyncIterable<Uint8Array>
  /** Tells the user something, once. */
  note: (text: string) => void
}

/** Decompresses a dump, and refuses one that the engine cannot read. @param isSql whether a file of unknown origin may be right */
export async function openDump(
  input: AsyncIterable<Uint8Array>,
  engine: Database,
  isSql: boolean,
  say: (line: string) => void,
): Promise<DumpFile> {
  const raw = await peek(input)
  const { head, bytes } = raw.head.startsWith('\x1f\x8b') ? await peek(gunzip(raw.bytes)) : raw
  const [, problem] = UNREADABLE.find(([magic]) => magic.test(Buffer.from(head, 'latin1').toString('hex'))) ?? []
  if (problem !== undefined) throw new Error(problem)
  const [, origin, title] = ORIGINS.find(([magic]) => magic.test(head)) ?? []
  if (origin === undefined && head.startsWith('ustar', 257))
    throw new Error('The file is a tar archive. Unpack the dump in it, or use p2p data import for a data directory')
  if (origin === undefined && !isSql) throw new Error('The file is not an RDB file. Make one with redis-cli --rdb FILE')
  if ((origin ?? engine) !== engine) throw new Error(`The dump is of ${title}, which this server cannot read`)
  const said = new Set<string>()
  const note = (text: string): void => {
    if (said.has(text) || said.size > NOTES_MAX) return
    say(said.add(text).size > NOTES_MAX ? 'More was left out or changed than is listed here' : text)
  }
  return { head, bytes, note }
}

/** Shortens text of a dump for a message. */
export function shown(text: string): string {
  const start = Buffer.from(text.slice(0, 1_000), 'latin1').toString()
  return cutText(start.replace(/[\s\p{Cc}]+/gu, ' ').trim(), SHOWN_CHARACTERS_MAX)
}

export function refusalAt({ line }: Pick<DumpPiece, 'line'>, problem: string): Error {
  return new Error(`Line ${line} of the dump: ${problem}`)
}

export function incomplete(reason: string): Error {
  return new Error(`The dump is incomplete: ${reason}. Make or download it again`)
}

/** Follows what every SQL dump must satisfy: it is complete, and it fills one database. */
export class DumpOutline {
  /** The name that the dump has for the database which it is filling. */
  database: string | undefined
  /** Whether it has created anything yet. */
  hasContent = false
  #hasLeft = false
  readonly #marks: readonly (readonly [RegExp, RegExp])[]
  /** Whether each pair of marks that the dump has is still open. */
  readonly #open = new Map<RegExp, boolean>()

  /** @param marks pairs of what a dump program writes at the beginning and at the end */
  constructor(marks: readonly (readonly [RegExp, RegExp])[]) {
    this.#marks = marks
  }

  see(piece: DumpPiece): void {
    if (piece.kind === 'unfinished')
      throw incomplete(`it ends within what begins in line ${piece.line}, or lacks its last semicolon`)
    if (piece.kind === 'rows') return
    for (const [first, last] of this.#marks) {
      if (first.test(piece.text)) this.#open.set(first, true)
      else if (last.test(piece.text)) this.#open.set(first, false)
    }
  }

  use(database: string): void {
    if (!this.hasContent) this.database = database
    this.#hasLeft = database !== this.database
  }

  /** Call it for each statement that changes the database. */
  fill(piece: DumpPiece): void {
    if (this.#hasLeft) throw refusalAt(piece, 'it continues in a second database. Dump one database at a time')
    this.hasContent = true
  }

  end(note: DumpFile['note']): void {
    if (this.#open.values().some(Boolean)) throw incomplete('it lacks the last lines that its dump program writes')
    if (this.#open.size === 0) note('The dump has no end marker, so it is assumed to be complete')
  }
}

async function* gunzip(bytes: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  try {
    yield* pipeline(Readable.from(bytes, { objectMode: false }), createGunzip({ chunkSize: 65_536 }), () => {})
  } catch (error) {
    const isOfZlib = String((error as NodeJS.ErrnoException).code).startsWith('Z_')
    throw isOfZlib ? incomplete(`gzip reports "${messageOf(error)}"`) : error
  }
}

/** Reads the beginning of a stream, and removes a byte order mark. */
async function peek(input: AsyncIterable<Uint8Array>): Promise<Omit<DumpFile, 'note'>> {
  const chunks = input[Symbol.asyncIterator]()
  let first = Buffer.alloc(0)
  while (first.length < HEAD_BYTES) {
    const next = await chunks.next()
    if (next.done) break
    first = Buffer.concat([first, next.value])
  }
  if (first.toString('hex', 0, 3) === 'efbbbf') first = first.subarray(3)
  async function* bytes(): AsyncGenerator<Uint8Array> {
    yield first
    yield* { [Symbol.asyncIterator]: () => chunks }
  }
  return { head: first.toString('latin1', 0, HEAD_BYTES), bytes: bytes() }
}
