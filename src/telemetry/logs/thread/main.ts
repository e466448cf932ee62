import { parentPort } from 'node:worker_threads'
import { assert } from '../../../base/assert.ts'
import { failureOf } from './failure.ts'
import { createHandler } from './handlers.ts'
import type { ThreadRequest } from './messages.ts'

/* Entry point of the database threads. SQLite is synchronous, so it runs here instead of on the main thread. Requests are handled in order. */

const databases = new Map<number, ReturnType<typeof createHandler>>()
const port = parentPort
assert(port, 'this module must run in a worker thread')
port.on('message', ({ id, database, kind, type, request }: ThreadRequest) => {
  const handle = databases.get(database) ?? createHandler(kind)
  if (type === 'close') databases.delete(database)
  else databases.set(database, handle)
  try {
    port.postMessage({ id, answer: handle(type, request) })
  } catch (error) {
    port.postMessage({ id, failure: failureOf(error) })
  }
})
