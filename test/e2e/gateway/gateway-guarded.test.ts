import assert from 'node:assert/strict'
import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { request } from 'node:https'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { hashPassword } from '../../../src/gateway/password-hash.ts'
import { systemRandom } from '../../../src/platform/index.ts'
import { startTestGateway } from '../support/gateway.ts'

test('a host with a login and a password accepts either', async (t) => {
  const door = await startTestGateway(t, {
    tool: (asked, response) => void response.end(JSON.stringify(asked.headers)),
  })
  const { gateway, ca } = door
  await door.lead('open.example', 'tool')
  await door.lead('tool.example', 'tool', {
    login: 'viewer',
    passwordHash: await hashPassword('for guests', systemRandom),
  })
  await door.lead('tool.example', 'tool', { path: '/docs' })

  const ask = async (path: string, headers: Record<string, string>) => {
    const options = { host: '127.0.0.1', port: gateway.httpsPort, servername: 'tool.example', path, agent: false }
    const asked = request({ ...options, ca: ca.trust.ca_certificate, headers: { host: 'tool.example', ...headers } })
    const [answer] = (await once(asked.end(), 'response')) as [IncomingMessage]
    return { status: answer.statusCode, headers: answer.headers, body: await text(answer) }
  }
  for (const path of ['/', '/docs', '/docs/a']) assert.equal((await ask(path, {})).status, 401, path)
  const guest = { authorization: `Basic ${Buffer.from('guest:for guests').toString('base64')}`, 'x-p2p-user': 'ada' }
  const { status, body } = await ask('/', guest)
  assert.equal(status, 200)
  const seen = JSON.parse(body)
  assert.deepEqual([seen['x-p2p-user'], seen.authorization], [undefined, undefined])
  const page = await ask('/', { accept: 'text/html' })
  assert.equal(page.status, 303)
  assert.match(page.headers.location ?? '', /^https:\/\/127\.0\.0\.1:\d+\/dashboard#host=tool\.example/)
})
