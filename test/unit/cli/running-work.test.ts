import assert from 'node:assert/strict'
import { test } from 'node:test'
import { announceWork } from '../../../src/cli/deploy/running-work.ts'

/** Announces the work on w1, with the coordinator returning the next of these runs for each request. */
async function announced(action: Parameters<typeof announceWork>[3], runs: object[]): Promise<string> {
  let stderr = ''
  const host = {
    stderr: { write: (text: string) => (stderr += text) },
    pause: async () => {},
    wallMs: () => 0,
    interruption: () => ({ signal: new AbortController().signal, dispose: () => {} }),
  }
  const call = async () => ({ deployments: [{ deployment: { service: 'backup' }, job: { runs: [runs.shift()] } }] })
  assert.equal(await announceWork(host as never, { call } as never, ['w1'], action), true)
  assert.deepEqual(runs, [])
  return stderr
}

const RUN = { state: 'running', node_id: 'w1', at_ms: 1 }

test('lists a running job and waits for that run to finish', async () => {
  assert.match(
    await announced('wait', [RUN, RUN, { ...RUN, at_ms: 2 }]),
    /^Still running: job backup on w1\. .*--interrupt/,
  )
  assert.match(await announced('name', [RUN]), /The upgrade waits/)
  assert.equal(await announced('interrupt', [RUN]), 'Still running, and will be killed: job backup on w1\n')
})

test('ignores a job that has finished or runs on another node', async () => {
  for (const other of [{ state: 'succeeded' }, { node_id: 'w2' }])
    assert.equal(await announced('wait', [{ ...RUN, ...other }]), '')
})
