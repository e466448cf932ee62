import assert from 'node:assert/strict'
import { PassThrough } from 'node:stream'
import { test } from 'node:test'
import type { CliContext } from '../../../src/client/context.ts'
import { confirmDowntime } from '../../../src/cli/deploy/confirm-downtime.ts'

/** Returns the output and outcome for the typed answer. Undefined simulates a script. */
async function asked(
  services: string[],
  typed: string | undefined,
  flags = {},
): Promise<[said: string, goesOn: boolean]> {
  let said = ''
  const input = Object.assign(new PassThrough(), { isTTY: typed !== undefined })
  input.end(typed)
  const cli = { input, stderr: { write: (text: string) => (said += text) } } as unknown as CliContext
  const goesOn = await confirmDowntime(cli, services, flags).then(
    () => true,
    () => false,
  )
  return [said, goesOn]
}

test('prompts on a terminal before stopping services with data, and only warns a script', async () => {
  const said = 'These services have data and will be unavailable while their node is stopped: db on w1, wiki on w2.'
  const services = ['db on w1', 'wiki on w2']
  assert.deepEqual(await asked(services, 'n\n'), [`${said} Continue? [y/N] `, false])
  assert.deepEqual(await asked(services, 'y\n'), [`${said} Continue? [y/N] `, true])
  assert.deepEqual(await asked(services, 'n\n', { yes: true }), [`${said}\n`, true])
  assert.deepEqual(await asked(services, undefined), [`${said}\n`, true])
  assert.deepEqual(await asked([], 'n\n'), ['', true])
})
