import assert from 'node:assert/strict'
import { PassThrough } from 'node:stream'
import { test } from 'node:test'
import type { CliContext } from '../../../../src/client/context.ts'
import type { Session } from '../../../../src/client/session/connect.ts'
import { setUpAlerts } from '../../../../src/machines/client/setup/alert-target.ts'

const HOOK = 'http://127.0.0.1/hidden'

/** @returns whether alerts work, followed by the URLs that were stored */
async function run({ typed = [] as string[], environment = {}, targets = [] as object[], mayAsk = true, sent = true }) {
  const input = Object.assign(new PassThrough(), { isTTY: typed.length > 0, setRawMode() {} })
  let said = ''
  const write = (text: string): void => {
    said += text
    if (text.endsWith(': ')) input.write(`${typed.shift()}\r`)
  }
  const urls: string[] = []
  const call = async (route: string, options: { body: { url: string } }) => {
    if (route === 'POST /api/alerts/targets') urls.push(options.body.url)
    return { targets, name: 'ops', results: [{ sent }] }
  }
  const cli = { input, environment, stderr: { write } } as unknown as CliContext
  const isDone = await setUpAlerts(cli, { call } as unknown as Session, mayAsk)
  assert.ok(!said.includes(HOOK))
  return [isDone, ...urls]
}

test('asks again after a typo, and lets the user skip the question', async () => {
  assert.deepEqual(await run({ typed: ['slack', HOOK] }), [true, HOOK])
  for (const key of ['', '\u0003']) assert.deepEqual(await run({ typed: [key] }), [false])
})

test('does not ask with --yes, without a terminal, or if there is a target', async () => {
  assert.deepEqual(await run({ typed: [HOOK], mayAsk: false }), [false])
  assert.deepEqual(await run({}), [false])
  assert.deepEqual(await run({ typed: [HOOK], targets: [{}] }), [true])
})

test('adds the URL in the environment, and leaves a task if its test fails', async () => {
  const environment = { P2P_ALERT_URL: HOOK }
  assert.deepEqual(await run({ environment, targets: [{}] }), [true, HOOK])
  assert.deepEqual(await run({ environment, sent: false }), [false, HOOK])
})
