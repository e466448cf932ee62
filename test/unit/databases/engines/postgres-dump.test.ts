import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
import { test } from 'node:test'
import { loadDump } from '../../../../src/databases/engines/postgres/dump.ts'
import type { ScriptRunner } from '../../../../src/databases/engines/service-script.ts'

const DUMP = `CREATE EXTENSION IF NOT EXISTS pg_stat_statements WITH SCHEMA public;
COMMENT ON EXTENSION pg_stat_statements IS 'statistics';
CREATE TABLE orders ();
`

/** Returns everything that a load sends to a server with these facts. */
async function sentTo(facts: string): Promise<string> {
  let sent = ''
  const run: ScriptRunner = async ({ input = [], output }) => {
    for await (const chunk of input) sent += Buffer.from(chunk).toString()
    await output?.(Buffer.from(facts))
  }

  const { signal } = new AbortController()
  await loadDump(run, { read: () => Readable.from([Buffer.from(DUMP)]), isOtherService: false, signal })
  return sent
}

test('a dump loses pg_stat_statements only in a server that lacks the module', async () => {
  assert.ok((await sentTo('has_statistics=1')).endsWith(DUMP))

  const sent = await sentTo('has_statistics=0')
  assert.doesNotMatch(sent, /EXTENSION/)
  assert.match(sent, /CREATE TABLE orders/)
})
