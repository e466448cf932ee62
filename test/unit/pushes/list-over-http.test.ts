import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { test } from 'node:test'
import { listOverHttp } from '../../../src/pushes/coordinator/repositories/list-over-http.ts'
import { commitFolder, runGit } from '../../support/git-repository.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

test('lists the branches that git lists, and leaves every incomplete response to git', async (t) => {
  const folder = temporaryDirectory(t)
  writeFileSync(join(folder, 'file'), '')
  commitFolder(folder)
  for (const ref of ['heads/live', 'heads/try-Ünï/$(id)', 'heads/try-😀', 'heads/other', 'pull/1/head'])
    runGit(folder, 'update-ref', `refs/${ref}`, 'HEAD')
  let length: number | undefined
  const answer = async (request: IncomingMessage, response: ServerResponse) => {
    const env = { ...process.env, GIT_PROTOCOL: String(request.headers['git-protocol']) }
    const output = execFileSync('git', ['upload-pack', '--stateless-rpc', folder], {
      env,
      input: await buffer(request),
    })
    response.statusCode = request.headers.authorization === `Basic ${btoa('x-token-auth:right')}` ? 200 : 401
    response.end(output.subarray(0, length))
  }
  const server = createServer((request, response) => void answer(request, response)).listen(0, '127.0.0.1')
  t.after(() => server.close().closeAllConnections())
  await once(server, 'listening')
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/shop.git`
  const list = (token = 'right', bytesMax = 1_000) =>
    listOverHttp({ url, token }, ['live', 'try-*'], { signal: t.signal, bytesMax })

  const expected = runGit(folder, 'ls-remote', '--heads', '.', 'refs/heads/live', 'refs/heads/try-*')
  assert.equal(expected.trim().split('\n').length, 3)
  assert.equal((await list())?.trim(), expected.trim())
  assert.deepEqual([await list('wrong'), await list('right', 100)], [undefined, undefined])
  for (length of [0, 2, 30, 61, -5, -4, -1]) assert.equal(await list(), undefined, `cut at ${length}`)
})
