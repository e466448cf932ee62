import assert from 'node:assert/strict'
import { once } from 'node:events'
import fs from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { PassThrough } from 'node:stream'
import { test } from 'node:test'
import { openSite } from '../../../../src/service/web/site-files.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

test('a disk error in the middle of a file ends only that response', async (t) => {
  const folder = temporaryDirectory(t, 'p2p-site-')
  fs.writeFileSync(join(folder, 'video.mp4'), 'first second')
  const site = await openSite({ folder, serviceFolder: folder, fallback: undefined })
  const server = createServer((request, response) => site.answer(request, response))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close().closeAllConnections())
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/video.mp4`

  const content = new PassThrough()
  t.mock.method(fs, 'createReadStream', () => content, { times: 1 })
  content.write('first')
  const interrupted = await fetch(url)
  content.destroy(Object.assign(new Error('read failed'), { code: 'EIO' }))
  await assert.rejects(interrupted.text())

  const repeated = await fetch(url)
  assert.equal(await repeated.text(), 'first second')
})
