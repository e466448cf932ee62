import { usageError } from '../../../base/errors.ts'
import type { CliContext } from '../../context.ts'
import type { OutputFormat } from '../../terminal/show.ts'
import { plain } from '../../terminal/style.ts'
import type { Session } from '../connect.ts'
import { followEvents } from './follow-events.ts'

/** How far back to resume on another coordinator. It covers items that arrive late, or from a node whose clock differs slightly. */
const OVERLAP_MS = 60_000
const SHOWN_MAX = 10_000

/** A list that every coordinator stores with cursors of its own. */
export interface FollowedList<T> {
  /** Name of the events that carry the items. */
  name: string
  /** The items that were shown before following began, oldest first. */
  shown: readonly T[]
  /** The position after `shown`, at the session's current node. */
  after: number
  /** Returns the path of the stream. If `since` is given, it replaces the start of the time range. */
  pathOf: (start: { after: number; since?: string }) => string
  timeOf: (item: T) => string
  /** Identifies an item on every coordinator. */
  keyOf: (item: T) => string
}

/** @throws {CliError} P2P_CLI_USAGE if `--follow` is combined with `--until` or YAML output */
export function checkFollow(flags: { follow?: true; until?: string; output: OutputFormat }): void {
  if (!flags.follow || (flags.until === undefined && flags.output !== 'yaml')) return
  throw usageError('--follow cannot be used with --until or --output yaml')
}

/**
 * Yields new items, reconnecting as needed, until the user interrupts. A cursor is meaningless on another coordinator, so after a failover the
 * stream resumes by time and skips the items that were already shown.
 */
export async function* followList<T>(cli: CliContext, session: Session, list: FollowedList<T>): AsyncGenerator<T[]> {
  const { name, after, pathOf, timeOf, keyOf } = list
  const startedMs = cli.wallMs()
  let shown = list.shown.slice(-SHOWN_MAX)
  /** The node and path of the stream that delivered the last items. */
  let source = { url: session.url, path: pathOf({ after }) }
  let latest = source
  /** After a failover, the keys of the items to skip. */
  let skipped: Set<string> | undefined

  function path(url: string): string {
    if (url === source.url) return (latest = source).path
    const times = shown.map((item) => Date.parse(timeOf(item)))
    const sinceMs = times.length === 0 ? startedMs : Math.max(Math.min(...times), Math.max(...times) - OVERLAP_MS)
    latest = { url, path: pathOf({ after: 0, since: new Date(sinceMs).toISOString() }) }
    return latest.path
  }

  const interruption = cli.interruption()
  try {
    const { signal } = interruption
    const onLost = (why: string): void => void cli.stderr.write(`${plain(why)}; retrying\n`)
    for await (const { event, data } of followEvents(session, path, { signal, pause: cli.pause, onLost })) {
      // Unknown event types come from newer releases and are ignored.
      if (event !== name) continue
      if (latest !== source) skipped = new Set(shown.map(keyOf))
      source = latest
      const items = (JSON.parse(data) as T[]).filter((item) => !skipped?.has(keyOf(item)))
      shown.push(...items)
      if (shown.length > 2 * SHOWN_MAX) shown = shown.slice(-SHOWN_MAX)
      yield items
    }
  } finally {
    interruption.dispose()
  }
}
