import assert from 'node:assert/strict'
import { test } from 'node:test'
import { swapUnlessDone } from '../../../../src/backups/coordinator/data-steps.ts'
import { DeployError } from '../../../../src/base/errors.ts'
import type { UnusedDirectory } from '../../../../src/data/contract/unused-data.ts'

const STAGED = { id: 'w1-6d442361' } as UnusedDirectory

/** Asks a node that refuses the swap, and gives these listings in turn. */
function swapWith(...listings: UnusedDirectory[][]): Promise<void> {
  const copies = {
    setAsideOn: async () => listings.shift() ?? [],
    swapOn: () => Promise.reject(new DeployError('P2P_DEPLOY_REFUSED', 'The data is in use')),
  }
  return swapUnlessDone(copies, { nodeId: 'w1', directory: 'db', id: STAGED.id })
}

test("a refused swap counts as done only if the previous leader's request has made it meanwhile", async () => {
  await assert.doesNotReject(swapWith([STAGED], []))
  await assert.rejects(swapWith([STAGED], [STAGED]), /in use/)
})
