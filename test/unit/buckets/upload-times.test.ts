import assert from 'node:assert/strict'
import { test } from 'node:test'
import { UploadTimes } from '../../../src/buckets/agent/durability/upload-times.ts'
import { AgentState } from '../../../src/deploy/agent/agent-state.ts'
import { SimulatedClock } from '../../../src/testing/index.ts'
import { MemoryStore } from '../../support/memory-store.ts'

test('the completion of an upload survives a restart of the node, until the bucket leaves it', async () => {
  const clock = new SimulatedClock()
  const store = new MemoryStore()
  const restarted = async (): Promise<AgentState> => {
    const state = new AgentState(store)
    await state.load()
    return state
  }
  const key = `films/${'ä'.repeat(500)}`
  const completedMsIn = async (service: string): Promise<number | undefined> =>
    new UploadTimes({ clock, state: await restarted() }, service).completedMsOf(key)

  await new UploadTimes({ clock, state: await restarted() }, 'files').noteCompleted(key)
  assert.equal(await completedMsIn('files'), clock.wallMs())
  assert.equal(await completedMsIn('other'), undefined)

  const state = await restarted()
  await state.saveUploadTime('files', 'second', clock.wallMs() + 1, 2)
  await state.saveUploadTime('files', 'third', clock.wallMs() + 2, 2)
  assert.deepEqual([...(await restarted()).uploadTimes('files').keys()], ['second', 'third'])

  await state.forget('files')
  assert.equal((await restarted()).uploadTimes('files').size, 0)
})
