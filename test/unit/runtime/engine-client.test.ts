import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { test } from 'node:test'
import { systemClock } from '../../../src/platform/index.ts'
import { EngineClient } from '../../../src/runtime/containers/engine-client.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

test('repeats a read that Podman fails because the container is exiting, but never a write', async (t) => {
  const path = join(temporaryDirectory(t), 'engine.sock')
  const requests: string[] = []
  const server = createServer(({ method, url = '' }, response) => {
    if (url.startsWith('/version')) return void response.end('{"ApiVersion":"1.41"}')
    const isFailing = requests.push(method ?? '') !== 2
    response.statusCode = isFailing ? 500 : 200
    response.end(isFailing ? '{"message":"read /proc/3651/cgroup: no such process"}' : '{"State":{"Running":false}}')
  })
  await once(server.listen(path), 'listening')
  t.after(() => server.close())
  const client = new EngineClient(systemClock, path)
  assert.deepEqual(await client.call('GET', '/containers/a/json'), { State: { Running: false } })
  await assert.rejects(client.call('POST', '/containers/a/start'), /no such process/)
  assert.deepEqual(requests, ['GET', 'GET', 'POST'])
})
