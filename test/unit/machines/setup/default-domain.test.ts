import assert from 'node:assert/strict'
import { PassThrough } from 'node:stream'
import { test } from 'node:test'
import { defaultHost } from '../../../../src/base/net/default-host.ts'
import type { CliContext } from '../../../../src/client/context.ts'
import type { Session } from '../../../../src/client/session/connect.ts'
import { setUpDomain } from '../../../../src/machines/client/setup/default-domain.ts'

async function stored(typed: string[], mayAsk = true, given?: string): Promise<string[]> {
  const input = Object.assign(new PassThrough(), { isTTY: typed.length > 0 })
  const write = (text: string) => text.endsWith(': ') && input.write(`${typed.shift()}\n`)
  const domains: string[] = []
  const call = async (_: string, { body }: { body: { domain: string } }) => domains.push(body.domain)
  await setUpDomain(
    { input, stderr: { write } } as unknown as CliContext,
    { call } as unknown as Session,
    given,
    mayAsk,
  )
  return domains
}

test('asks again after a typo, and normalises the domain', async () => {
  assert.deepEqual(await stored(['https://apps.example', ' *.Bücher.Example. ']), ['xn--bcher-kva.example'])
})

test('the question can be skipped, and is not asked with --yes, --domain or no terminal', async () => {
  assert.deepEqual(await stored(['']), [])
  assert.deepEqual(await stored(['a.example'], false), [])
  assert.deepEqual(await stored([]), [])
  assert.deepEqual(await stored(['a.example'], true, 'b.example'), ['b.example'])
})

test('a default host is one valid label', () => {
  assert.equal(defaultHost('apps.example', 'My_Shop', 'api.v2_'), 'my-shop-api-v2.apps.example')
})
