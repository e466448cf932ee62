import { DATA_LIST_MS_MAX } from '../../data/contract/time-limits.ts'
import type { CliContext } from '../context.ts'
import { plain } from '../terminal/style.ts'
import type { Session } from './connect.ts'
import { firstNames } from '../../base/text/first-names.ts'

const NAMED_MAX = 5
/** The coordinator's own time limit must pass first, so that it can name the nodes that have not answered. */
const MARGIN_MS = 10_000

/** Warns of the unused data on a node, which neither a drain nor a backup takes elsewhere. A failure to find out stops nothing. */
export async function warnOfUnusedData(cli: CliContext, session: Session, node: string): Promise<void> {
  const options = { query: {}, timeoutMs: DATA_LIST_MS_MAX + MARGIN_MS }
  const { copies: directories = [], silent_nodes: silent = [] } =
    (await session.call('GET /api/data', options).catch(() => {})) ?? {}
  const warn = (text: string): void => void cli.stderr.write(`warning: ${plain(text)}\n`)

  const { reason } = silent.find(({ node_id: id }) => id === node) ?? {}
  if (reason !== undefined)
    return warn(`any data that was set aside on ${node} is lost with that machine, and cannot be listed. ${reason}`)

  // Data that expires also exists elsewhere.
  const sole = directories.filter(({ node_id: id, expires_ms: expiresMs }) => id === node && expiresMs === undefined)
  const names = [
    ...new Set(sole.map(({ service, written }) => (written?.[0] ? `${service} (${written[0]})` : service))),
  ]
  if (names.length === 0) return

  warn(
    `${node} still has unused data of ${firstNames(names, NAMED_MAX)}, which may be the only copy. It does not move, and is lost if you erase or remove that machine. To list it, run: p2p data`,
  )
}
