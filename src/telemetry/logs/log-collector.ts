import { z } from 'zod'
import { RpcError } from '../../base/errors.ts'
import { type NodeId, type Principal, principalLabel } from '../../base/cluster/identity.ts'
import { LOG_LEVELS, type Logger } from '../../base/logging/log.ts'
import { defineService, method, type MethodCall, type ServiceDefinition } from '../../service/index.ts'
import {
  LOG_FILTER,
  LOG_OWNER,
  LOG_PAGE,
  LOG_SOURCES,
  LOGS_CLEARED,
  logFilterOf,
  logLineWire,
} from '../contract/log-schemas.ts'
import { traceMethods } from '../traces/trace-methods.ts'
import type { TraceRecorder } from '../traces/trace-recorder.ts'
import { BATCH_LINES_MAX } from './limits.ts'
import { type LogSpool } from './log-spool.ts'
import { type LogStore } from './log-store.ts'
import type { LogMemory, RetainedEntry } from './log-memory.ts'

export interface LogCollectorNeeds {
  memory: LogMemory
  log: Logger
  /** Present only on a coordinator. */
  store?: LogStore | undefined
  spool?: Pick<LogSpool, 'stats'> | undefined
  traces?: TraceRecorder | undefined
}

export interface LogCollectorOptions {
  nodeId: NodeId
  softwareVersion: string
}

const NOTHING = z.strictObject({})

/** Lines are sanitised individually when they are stored, so one bad line cannot cause the batch to be rejected. */
const BATCH = z.strictObject({
  node_id: z.string().describe('ID of the calling node. A node may send only its own lines'),
  epoch: z
    .string()
    .regex(/^[\da-f]{16}$/)
    .describe('ID of the node process that numbered the lines. The ID changes on every restart'),
  first: z
    .int()
    .min(1)
    .max(Number.MAX_SAFE_INTEGER - BATCH_LINES_MAX)
    .describe('Sequence number of the first line. The remaining lines are numbered consecutively'),
  lost: z.int().min(0).default(0).describe('Number of lines that the node lost immediately before the first line'),
  sent_at: z.number().describe("The node's clock, in Unix milliseconds"),
  logs: z
    .array(z.unknown())
    .min(1)
    .max(BATCH_LINES_MAX)
    .describe(
      'Objects with timestamp (Unix milliseconds), level, logger_name, message, fields (a JSON string) and trace_id',
    ),
})

const ADDED = z.object({
  success: z.literal(true),
  added: z.int().describe('Number of newly stored lines'),
  total_stored: z.int().describe('Total number of lines stored for the node'),
})

const STATS = z.object({
  memory_lines: z.int().describe("Number of this node's lines held in memory"),
  spool: z
    .object({
      waiting: z.int(),
      unwritten: z.int().describe('Lines not yet written to disk'),
      bytes: z.int(),
      lost: z.int(),
    })
    .optional()
    .describe("This node's lines that no coordinator has acknowledged yet"),
  store: z
    .object({
      total_logs: z.int(),
      nodes: z.record(z.string(), z.int()).describe('Number of lines per node'),
      added: z.int(),
      duplicates: z.int().describe('Lines received more than once'),
      lost: z.int().describe('Lines that nodes reported as lost'),
      removed: z.int().describe('Lines deleted because of their age or to free space'),
      subscribers: z.int(),
      failing: z.boolean(),
    })
    .optional()
    .describe('On a coordinator'),
})

/**
 * Creates the built-in `log_collector` service. On a worker it serves that node's recent log lines; on a coordinator it receives and serves
 * the lines of all nodes. Only users, coordinators and the node itself may read the log. Services on other workers may not.
 */
export function createLogCollectorService(needs: LogCollectorNeeds, options: LogCollectorOptions): ServiceDefinition {
  const { memory, store } = needs
  const { nodeId } = options
  const log = needs.log.child('Logs')

  const admit = (caller: Principal, name: string): void => {
    if (caller.kind !== 'node' || caller.nodeId === nodeId || caller.role === 'coordinator') return
    throw deniedError(caller, name, `only users and coordinators may read the log of node ${nodeId}`)
  }

  const clearLines = async (owner: NodeId | undefined, { caller, relayedBy }: MethodCall) => {
    const cleared = store ? await store.clear(owner) : memory.clear()
    if (store && (owner === undefined || owner === nodeId)) memory.clear()
    const node = store ? (owner ?? 'all') : nodeId
    // This warning becomes the first line of the cleared log.
    log.warning('Log lines cleared', {
      by: principalLabel(caller),
      ...(relayedBy !== undefined && { relayed_by: relayedBy }),
      node,
      cleared,
    })
    return { success: true as const, cleared, node }
  }

  return defineService({
    name: 'log_collector',
    version: options.softwareVersion,
    description: store ? 'Logs from all nodes' : 'Recent logs from this node',
    methods: {
      get_logs: method({
        description: 'Returns log lines, newest first',
        public: true,
        requiredRole: 'viewer',
        params: LOG_FILTER,
        result: LOG_PAGE,
        async handler({ limit, offset, cursor, ...choice }, { caller }) {
          admit(caller, 'get_logs')
          const filter = logFilterOf(choice)
          if (!store) {
            refuseOthers(choice.node_id, nodeId)
            const { entries, total } = memory.find(filter, { offset, limit })
            return { logs: entries.map((entry) => logLine(entry, nodeId)), total, limit, offset }
          }
          const { lines, total, latest } = await store.query(filter, { limit, offset, before: cursor })
          const next = offset + lines.length < total ? (lines.at(-1)?.cursor ?? null) : null
          return { logs: lines.map(logLineWire), total, limit, offset, next_cursor: next, latest_cursor: latest }
        },
      }),
      get_log_sources: method({
        description: 'Lists the nodes, loggers and levels that logs can be filtered by',
        public: true,
        requiredRole: 'viewer',
        params: LOG_OWNER,
        result: LOG_SOURCES,
        async handler({ node_id: owner }, { caller }) {
          admit(caller, 'get_log_sources')
          if (store) return { ...(await store.sources(owner)), log_levels: [...LOG_LEVELS] }
          refuseOthers(owner, nodeId)
          return { nodes: [nodeId], loggers: memory.loggers(), log_levels: [...LOG_LEVELS] }
        },
      }),
      clear_logs: method({
        description: 'Deletes the log lines of one node, or all lines stored here',
        public: true,
        requiredRole: 'admin',
        timeoutMs: 120_000,
        params: LOG_OWNER,
        result: LOGS_CLEARED,
        handler({ node_id: owner }, call) {
          admit(call.caller, 'clear_logs')
          if (!store) refuseOthers(owner, nodeId)
          return clearLines(owner, call)
        },
      }),
      get_stats: method({
        description: 'Returns the number of stored, queued and lost lines',
        public: true,
        requiredRole: 'viewer',
        params: NOTHING,
        result: STATS,
        handler(_params, { caller }) {
          admit(caller, 'get_stats')
          return {
            memory_lines: memory.count,
            ...(needs.spool && { spool: spoolStats(needs.spool) }),
            ...(store && { store: storeStats(store) }),
          }
        },
      }),
      ...(store && { add_logs: addLogs(store) }),
      ...(needs.traces && traceMethods(needs.traces)),
    },
  })
}

/** Defines the method through which a coordinator receives log lines. Only a node itself may submit its lines; services and users may not. */
function addLogs(store: LogStore) {
  return method({
    description: "Stores a node's log lines and responds once they are on disk",
    public: true,
    requiredRole: 'admin',
    params: BATCH,
    result: ADDED,
    async handler({ node_id: claimed, epoch, first, lost, sent_at: sentAtMs, logs: lines }, { caller }) {
      if (caller.kind !== 'node' || caller.service !== undefined || caller.nodeId !== claimed) {
        throw deniedError(caller, 'add_logs', 'only a node itself may submit its log lines')
      }
      const { added, total } = await store.add(caller.nodeId, { epoch, first, lost, sentAtMs, lines })
      return { success: true as const, added, total_stored: total }
    },
  })
}

function spoolStats(spool: Pick<LogSpool, 'stats'>) {
  const { waiting, unwritten, bytesOnDisk: bytes, lost } = spool.stats()
  return { waiting, unwritten, bytes, lost }
}

function storeStats(store: LogStore) {
  const { total, nodes, added, duplicates, lost, removed, subscribers, isFailing } = store.stats()
  return { total_logs: total, nodes, added, duplicates, lost, removed, subscribers, failing: isFailing }
}

function deniedError(caller: Principal, name: string, why: string): RpcError {
  const message = `${principalLabel(caller)} may not call log_collector/${name}: ${why}`
  return new RpcError('P2P_RPC_ACCESS_DENIED', message, { method: `log_collector/${name}` })
}

function refuseOthers(requested: NodeId | undefined, nodeId: NodeId): void {
  if (requested === undefined || requested === nodeId) return
  const message = `Node ${nodeId} stores only its own logs. Query a coordinator for the logs of ${requested}`
  throw new RpcError('P2P_HTTP_COORDINATOR_ONLY', message, { node: requested })
}

/** Converts an entry to its API form, which uses the same field names as P2P Core 2. */
function logLine({ timeMs, level, logger, message, fields, traceId }: RetainedEntry, nodeId: NodeId) {
  const place = { timestamp: new Date(timeMs).toISOString(), node_id: nodeId, level, logger_name: logger }
  return { ...place, message, fields, ...(traceId !== undefined && { trace_id: traceId }) }
}
