import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { rootFingerprint } from '../../../src/client/session/sign-in/sign-in-by-name.ts'
import { fakeUser } from './fake-context.ts'
import { stubNode, testAuthority } from './stub-node.ts'

test('sends no token to a server that returns the right root certificate followed by its own', async (t) => {
  const cluster = await testAuthority()
  const other = await testAuthority()
  const user = fakeUser(t)
  const node = await stubNode(t, other)
  node.answers['GET /internal/ca-cert'] = { body: { ca_certificate: `${cluster.ca}\n${other.ca}` } }
  user.environment = { P2P_URL: node.url }
  writeFileSync(join(user.folder, 'token'), 'P2PP1-secret')
  const { stderr } = await user.run('login', '--token-file', 'token', '--fingerprint', rootFingerprint(cluster.ca))
  assert.match(stderr, /P2P_PKI_UNTRUSTED_COORDINATOR/)
  assert.ok(node.requests.every(({ authorization }) => authorization === undefined))
})
