import assert from 'node:assert/strict'
import { test } from 'node:test'
import { FEW_RUNS, withBadPart } from '../../../support/bad-parts.ts'
import { jsonBody, startStubNode } from '../support/stub-node.ts'
import { stubTrustAdmin } from '../support/stub-trust.ts'
import { fc } from '../../../support/fast-check.ts'

test('accepts or rejects any request body, and still serves the next request', async () => {
  const trustAdmin = stubTrustAdmin()
  await using node = await startStubNode({ trustAdmin })
  const token = await node.tokenFor('admin')
  const requests = [
    ['/api/tokens', { uses: 50, ttl_s: 86_400 }],
    ['/api/nodes/worker-7/approve', { fingerprint: 'f'.repeat(64) }],
    ['/auth/token', { credential: node.credential, ttl_s: 60 }],
  ] as const
  const request = fc
    .constantFrom(...requests)
    .chain(([path, body]) => withBadPart<object>(body).map(({ message }) => ({ path, message })))
  await fc.assert(
    fc.asyncProperty(request, async ({ path, message }) => {
      // A hugely oversized body may be cut off before it has been fully sent.
      const status = await node.ask(path, { ...jsonBody(message), token }).then(
        (answer) => answer.status,
        () => 413,
      )
      assert.ok(status < 500, `${path}: ${status}`)
      assert.equal((await node.ask('/health')).status, 200)
    }),
    FEW_RUNS,
  )
  assert.deepEqual(node.logged, [])
})
