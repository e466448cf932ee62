import assert from 'node:assert/strict'
import { test } from 'node:test'
import { announceWork } from '../../../src/cli/deploy/running-work.ts'

/** Announces the work on w1, while a job has this run. */
async function announced(run: object, flags = {}): Promise<string> {
  let stderr = ''
  const cli = { stderr: { write: (text: string) => (stderr += text) } }
  const call = async () => ({ deployments: [{ deployment: { service: 'backup' }, job: { runs: [run] } }] })
  await announceWork(cli as never, { call } as never, ['w1'], flags)
  return stderr
}

const RUN = { state: 'running', node_id: 'w1', at_ms: 1 }

test('lists a running job, and says whether the upgrade waits for it', async () => {
  assert.match(await announced(RUN), /^Still running: job backup on w1\. The upgrade waits .*--interrupt/)
  assert.equal(await announced(RUN, { interrupt: true }), 'Still running, and will be killed: job backup on w1\n')
})

test('ignores a job that has finished or runs on another node', async () => {
  for (const other of [{ state: 'succeeded' }, { node_id: 'w2' }])
    assert.equal(await announced({ ...RUN, ...other }), '')
})
