import assert from 'node:assert/strict'
import { test } from 'node:test'
import { bucketRefusal, formFieldLimit } from '../../../src/gateway/process/bucket-refusals.ts'
import type { GatewayRequest } from '../../../src/gateway/process/host-headers.ts'
import { fc } from '../../support/fast-check.ts'

async function isRefused(fieldCount: number, file: string, chunkBytes: number): Promise<boolean> {
  const form = new FormData()
  for (let index = 1; index < fieldCount; index++) form.set(`f${index}`, '')
  form.set('file', new Blob([file]))

  const encoded = new Response(form)
  const request = { method: 'POST', headers: Object.fromEntries(encoded.headers) } as GatewayRequest
  const hasTooMany = formFieldLimit(request) ?? assert.fail('not recognised as a form')
  const body = Buffer.from(await encoded.arrayBuffer())
  for (let at = 0; at < body.length; at += chunkBytes) if (hasTooMany(body.subarray(at, at + chunkBytes))) return true
  return false
}

test('the unescaped bytes that HTTP/2 allows in a path must be UTF-8 too', () => {
  const statuses = ['/caf\xc3\xa9', '/caf\xe9'].map((url) => bucketRefusal({ url } as GatewayRequest)?.status)
  assert.deepEqual(statuses, [undefined, 400])
})

test('a form may have 1,000 fields, however its body is split and whatever its file contains', async () => {
  const mailbox = '\r\n--other\r\nContent-Disposition: form-data; name="a"\r\n\r\n'.repeat(2_000)
  for (const chunkBytes of [65_536, ...fc.sample(fc.integer({ min: 7, max: 200 }), 4)]) {
    assert.equal(await isRefused(1_000, mailbox, chunkBytes), false)
    assert.equal(await isRefused(1_001, '', chunkBytes), true)
  }
})
