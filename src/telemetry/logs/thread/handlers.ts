import { type TaskCalls, TaskTable } from '../../../tasks/thread/index.ts'
import type { MetricCalls } from '../../metrics/thread/metric-messages.ts'
import { MetricTable } from '../../metrics/thread/metric-table.ts'
import type { EventCalls } from '../../timeline/thread/event-messages.ts'
import { EventTable } from '../../timeline/thread/event-table.ts'
import type { ThreadDatabaseKind, ReaderCalls, WriterCalls } from './messages.ts'
import { LineReader } from './reader.ts'
import { LineWriter } from './writer.ts'
import { ProjectIndex } from '../../../base/services/project-index.ts'

type Handlers<Calls extends Record<string, { request: unknown; answer: unknown }>> = {
  [Type in keyof Calls]: (request: Calls[Type]['request']) => Calls[Type]['answer']
}

function writerHandlers(): Handlers<WriterCalls> {
  let writer: LineWriter
  return {
    open({ path, bytesMax }) {
      writer = new LineWriter(path, bytesMax)
      return writer.state()
    },
    commit({ jobs, projects }) {
      if (projects) writer.projects = new ProjectIndex(projects)
      return writer.commit(jobs)
    },
    expire: ({ beforeMs }) => writer.expire(beforeMs),
    clear: ({ nodeId, upTo }) => writer.clear(nodeId, upTo),
    close: () => {
      writer.close()
      return null
    },
  }
}

function readerHandlers(): Handlers<ReaderCalls> {
  let reader: LineReader
  return {
    open(request) {
      reader = new LineReader(request)
      return null
    },
    query: ({ filter, page }) => reader.query(filter, page),
    after: ({ filter, after, limit }) => reader.after(filter, after, limit),
    sources: ({ nodeId }) => reader.sources(nodeId),
    index: () => ({ isDone: !reader.step() }),
    close: () => {
      reader.close()
      return null
    },
  }
}

function eventHandlers(): Handlers<EventCalls> {
  let table: EventTable
  return {
    open({ path }) {
      table = new EventTable(path)
      return table.contents()
    },
    commit: (request) => table.commit(request),
    query: (request) => table.query(request),
    after: (request) => table.after(request),
    close: () => {
      table.close()
      return null
    },
  }
}

function metricHandlers(): Handlers<MetricCalls> {
  let table: MetricTable
  return {
    open(request) {
      table = new MetricTable(request)
      return null
    },
    read: (request) => table.read(request),
    write: (request) => table.write(request),
    clear: (request) => table.clear(request),
    close: () => {
      table.close()
      return null
    },
  }
}

function taskHandlers(): Handlers<TaskCalls> {
  let table: TaskTable
  return {
    open(request) {
      table = new TaskTable(request)
      return null
    },
    add: (request) => table.add(request),
    due: (request) => table.due(request),
    failed: (request) => table.failed(request),
    ended: (request) => table.ended(request),
    retry: (request) => table.retry(request),
    drop: (request) => table.drop(request),
    list: (request) => table.list(request),
    read: (request) => table.read(request),
    label: (request) => table.label(request),
    stats: (request) => table.stats(request),
    close: () => {
      table.close()
      return null
    },
  }
}

const HANDLERS: Record<ThreadDatabaseKind, () => object> = {
  writer: writerHandlers,
  reader: readerHandlers,
  events: eventHandlers,
  metrics: metricHandlers,
  tasks: taskHandlers,
}

/** Creates the request handlers for one database, keyed by request type. */
export function createHandlers(kind: ThreadDatabaseKind): Record<string, (request: unknown) => unknown> {
  return HANDLERS[kind]() as Record<string, (request: unknown) => unknown>
}
