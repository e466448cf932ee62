import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { test } from 'node:test'
import { BuildFailure, requestBuild } from '../../../src/builds/agent/engine/engine-build.ts'
import { systemClock } from '../../../src/platform/index.ts'
import { EngineClient } from '../../../src/runtime/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

test('a failed build throws nothing more if it is ended before the engine finishes its response', {
  skip: process.platform === 'win32' && 'Windows nodes cannot build',
}, async (t) => {
  const context = temporaryDirectory(t, 'p2p-engine-')
  const closed = Promise.withResolvers<void>()
  const server = createServer((request, response) => {
    if (request.method === 'GET') response.end('{"ApiVersion":"1.45"}')
    else response.on('close', closed.resolve).write('{"errorDetail":{"message":"exit code: 1"}}\n')
  })
  await once(server.listen(join(context, 'engine.sock')), 'listening')
  t.after(() => server.close())
  const client = new EngineClient(systemClock, join(context, 'engine.sock'))
  const ended = new AbortController()
  const build = { context, dockerfile: '', args: {}, labels: {}, usesCache: true, onOutput() {}, signal: ended.signal }

  await assert.rejects(requestBuild(client, build, {}), BuildFailure)
  ended.abort()

  // An uncaught exception during these waits fails the test.
  await closed.promise
  await client.ping()
})
