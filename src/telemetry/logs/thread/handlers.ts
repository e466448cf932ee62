import { TaskTable } from '../../../tasks/thread/index.ts'
import { MetricTable } from '../../metrics/thread/metric-table.ts'
import { EventTable } from '../../timeline/thread/event-table.ts'
import type { ThreadDatabaseKind } from './messages.ts'
import { LineReader } from './reader.ts'
import { LineWriter } from './writer.ts'

const TABLES = { writer: LineWriter, reader: LineReader, events: EventTable, metrics: MetricTable, tasks: TaskTable }

/** Returns the handler of one database's requests, which `CallsOf` describes. */
export function createHandler(kind: ThreadDatabaseKind): (type: string, request: unknown) => unknown {
  let table: Record<string, (request?: unknown) => unknown>
  return (type, request) => {
    if (type !== 'open') return table[type]?.(request)

    table = new TABLES[kind](request as never) as never
    return table.contents?.()
  }
}
