import { arch, cpus, platform, release, totalmem } from 'node:os'
import type { ApiLogLine } from '../../api/types.ts'
import { messageOf } from '../../base/errors.ts'
import { VERSION } from '../../base/version.ts'
import { callMethod } from '../../client/session/call-method.ts'
import type { Session } from '../../client/session/connect.ts'
import { redactValue } from './redact.ts'

/** One file of a support bundle: JSON, without secrets. */
export interface SupportFile {
  name: string
  text: string
}

export interface BundleParts {
  files: SupportFile[]
  /** Parts that could not be read, and why. */
  missing: { name: string; why: string }[]
}

const LINES_PER_PAGE = 1_000
/** Maximum number of nodes queried individually. */
const NODES_MAX = 200
const CALL_MS_MAX = 5_000
const EVENTS_MAX = 500

/**
 * Collects redacted diagnostics from a coordinator. If a part cannot be read, it is recorded as missing and the remaining parts are still
 * collected.
 * @param onPart called with each part's name before it is read
 */
export async function bundleParts(
  session: Session,
  { lines, wallMs, onPart }: { lines: number; wallMs: number; onPart: (name: string) => void },
): Promise<BundleParts> {
  const parts: BundleParts = { files: [], missing: [] }
  const add = async <T>(name: string, read: () => Promise<T>): Promise<T | undefined> => {
    onPart(name)
    try {
      const data = await read()
      parts.files.push({ name, text: `${JSON.stringify(redactValue(data), null, 2)}\n` })
      return data
    } catch (error) {
      parts.missing.push({ name, why: messageOf(error) })
      return undefined
    }
  }

  await add('machine.json', async () => machineFacts())
  await add('status.json', () => session.call('GET /api/status'))
  const members = await add('members.json', () => session.call('GET /cluster/nodes'))
  await add('services.json', () => session.call('GET /services'))
  const deployed = await add('deployments.json', () => session.call('GET /api/deployments'))
  for (const { deployment } of deployed?.deployments ?? []) {
    const { service } = deployment
    await add(`deployments/${fileName(service)}.json`, async () => {
      const { history } = await session.call('GET /api/deployments/{service}/history', { params: { service } })
      // Any variable may hold a credential, whatever its name.
      return { history: history.map((entry) => ({ ...entry, deployment: { ...entry.deployment, env: undefined } })) }
    })
  }
  await add('metrics.json', () => session.call('GET /api/dashboard/full-data'))
  await add('node-metrics.json', () => session.call('GET /metrics', { query: { format: 'json' } }))
  await add('certificates.json', () => session.call('GET /api/ca'))
  await add('pending.json', () => session.call('GET /api/nodes/pending'))
  await add('alerts.json', () => session.call('GET /api/alerts'))
  await add('events.json', () => session.call('GET /api/events', { query: { limit: EVENTS_MAX } }))
  await add('audit.json', () => session.call('GET /api/audit', { query: { limit: 1_000 } }))
  const alive = (members?.nodes ?? []).filter(({ status }) => status === 'alive').slice(0, NODES_MAX)
  for (const { node_id: node, status } of members?.nodes.filter((member) => !alive.includes(member)) ?? []) {
    const why = status === 'alive' ? `only ${NODES_MAX} nodes are included` : `its status is ${status}`
    parts.missing.push({ name: `nodes/${fileName(node)}`, why })
  }
  for (const { node_id: node } of alive) {
    const call = (method: string) => () => callMethod(session, { method, node, timeoutMs: CALL_MS_MAX })
    await add(`nodes/${fileName(node)}/config.json`, call('system/get_config'))
    await add(`nodes/${fileName(node)}/machine.json`, call('system/get_system_info'))
    await add(`nodes/${fileName(node)}/gossip.json`, call('system/get_gossip_stats'))
    await add(`nodes/${fileName(node)}/log-collector.json`, call('log_collector/get_stats'))
  }
  onPart('logs.jsonl')
  try {
    const last = await lastLines(session, lines)
    parts.files.push({
      name: 'logs.jsonl',
      text: last.map((line) => `${JSON.stringify(redactValue(line))}\n`).join(''),
    })
  } catch (error) {
    parts.missing.push({ name: 'logs.jsonl', why: messageOf(error) })
  }
  const contents = {
    created_at: new Date(wallMs).toISOString(),
    p2p_version: VERSION,
    asked: session.url,
    files: parts.files.map(({ name }) => name),
    missing: parts.missing,
  }
  parts.files.unshift({ name: 'contents.json', text: `${JSON.stringify(redactValue(contents), null, 2)}\n` })
  return parts
}

function machineFacts() {
  return {
    p2p_version: VERSION,
    node: process.versions.node,
    v8: process.versions.v8,
    openssl: process.versions.openssl,
    platform: platform(),
    release: release(),
    arch: arch(),
    cpus: cpus().length,
    memory_bytes: totalmem(),
  }
}

/** Returns the last `count` log lines, oldest first. */
async function lastLines(session: Session, count: number): Promise<ApiLogLine[]> {
  const found: ApiLogLine[] = []
  let cursor: number | undefined
  do {
    const limit = Math.min(LINES_PER_PAGE, count - found.length)
    const page = await session.call('GET /api/logs', { query: { limit, cursor } })
    found.push(...page.logs)
    cursor = page.logs.length === 0 ? undefined : (page.next_cursor ?? undefined)
  } while (cursor !== undefined && found.length < count)
  return found.toReversed()
}

/** Sanitises a name for use in a path. Valid node and service names are already safe, but responses are not trusted. */
function fileName(name: string): string {
  return name
    .replace(/[^\w.-]/g, '_')
    .replace(/^\.+/, '_')
    .slice(0, 64)
}
