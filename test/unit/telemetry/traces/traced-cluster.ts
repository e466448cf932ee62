import { type LogEntry, silentLogger } from '../../../../src/base/logging/log.ts'
import { ProjectIndex } from '../../../../src/base/services/project-index.ts'
import { systemRandom } from '../../../../src/platform/index.ts'
import { defineService, type ServiceDefinition } from '../../../../src/service/index.ts'
import type { LogFilter, LogLine, LogPageRequest } from '../../../../src/telemetry/contract/log-line.ts'
import { KeptTraces } from '../../../../src/telemetry/coordinator/index.ts'
import { ClusterTraces, lineMatcher, TraceRecorder } from '../../../../src/telemetry/index.ts'
import { lineOf, textOfEntry } from '../../../../src/telemetry/logs/line-text.ts'
import { traceMethods } from '../../../../src/telemetry/traces/trace-methods.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { MemoryNetwork } from '../../service/support/memory-peers.ts'
import { introduce, startNode, type TestNode, turn } from '../../service/support/node.ts'

/** A log store in an array. */
export class StoredLines {
  readonly lines: LogLine[] = []
  #added = Promise.withResolvers<void>()

  add(nodeId: string, entry: LogEntry): void {
    const shipped = lineOf(JSON.parse(textOfEntry(entry, undefined)))
    const cursor = this.lines.length + 1
    this.lines.push({ ...shipped, nodeId, cursor, seq: cursor, receivedMs: entry.timeMs, clockOffsetMs: 0 })

    this.#added.resolve()
    this.#added = Promise.withResolvers()
  }

  async query(filter: LogFilter, { limit, isOldestFirst }: LogPageRequest) {
    const found = this.lines.filter(lineMatcher(filter))
    const lines = (isOldestFirst ? found : found.toReversed()).slice(0, limit)
    return { lines, total: found.length, latest: this.lines.length }
  }

  async *subscribe(filter: LogFilter): AsyncIterable<LogLine[]> {
    for (let read = 0; ; ) {
      if (read === this.lines.length) await this.#added.promise
      const fresh = this.lines.slice(read)
      read += fresh.length
      yield fresh.filter(lineMatcher(filter))
    }
  }
}

/** Starts nodes that call each other in memory, each with a recorder. The first is the leader. */
export async function startTracedCluster(services: readonly ServiceDefinition[][]) {
  const clock = new ManualClock()
  const network = new MemoryNetwork()
  const logs = new StoredLines()
  const recorders: TraceRecorder[] = []
  const nodes: TestNode[] = []

  for (const [index, own] of services.entries()) {
    const nodeId = `n${index}`
    const store = (entry: LogEntry): void => logs.add(nodeId, entry)
    const spans = new TraceRecorder({ clock, projects: () => ProjectIndex.EMPTY, store })
    const collector = defineService({
      name: 'log_collector',
      version: '1.0.0',
      description: 'Spans',
      methods: traceMethods(spans),
    })
    const role = index === 0 ? 'coordinator' : 'worker'
    recorders.push(spans)
    nodes.push(
      await startNode({ nodeId, role, clock, network, spans, random: systemRandom, services: [collector, ...own] }),
    )
  }
  introduce(...nodes)

  const leader = nodes[0] as TestNode
  const needs = { clock, random: systemRandom, log: silentLogger, membership: leader.membership, calls: leader.manager }
  const kept = new KeptTraces({ ...needs, logs })
  await kept.start()

  /** Lets every node store its part of the kept traces. */
  async function settle(): Promise<void> {
    for (let round = 0; round < 12; round++) {
      clock.advance(100)
      await turn()
      await turn()
    }
  }

  /** @param hasMemory false to read only what is stored */
  function readerOf({ visible, hasMemory = true }: { visible?: string[]; hasMemory?: boolean } = {}): ClusterTraces {
    const scoped = {
      query: (filter: LogFilter, page: LogPageRequest) => logs.query({ ...filter, within: visible }, page),
    }
    const membership = hasMemory ? leader.membership : { self: () => leader.membership.self(), members: () => [] }
    return new ClusterTraces({ ...needs, membership, logs: scoped, visible, historyStartMs: () => 0 })
  }

  return { clock, logs, recorders, leader, kept, settle, readerOf }
}
