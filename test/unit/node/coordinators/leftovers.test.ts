import assert from 'node:assert/strict'
import { test } from 'node:test'
import { jsonValue } from '../../../../src/base/store/control-store.ts'
import { silentLogger as log } from '../../../../src/base/logging/log.ts'
import type { Group } from '../../../../src/node/coordinators/group.ts'
import { MemberActions } from '../../../../src/node/coordinators/member-actions.ts'
import { retireFormerCoordinators } from '../../../../src/node/coordinators/retire.ts'

test('a removed member deletes its files, whichever step is interrupted', async () => {
  for (const interrupted of ['operator.json', 'host-join.secret', 'etcd', 'seat']) {
    const kept = new Set(['operator.json', 'host-join.secret', 'etcd', 'seat'])
    let isKilled = false
    const remove = async (name: string): Promise<void> => {
      kept.delete(name)
      if (name !== interrupted || isKilled) return
      isKilled = true
      throw new Error('killed')
    }
    const group = {
      log,
      config: { nodeId: 'b', stateDirectory: '' },
      files: { removeTree: remove },
      node: { control: {}, identity: { role: 'worker' } },
      ask: async () => ({ roster: [], bundles: [] }),
      participant: {
        get stored() {
          return kept.has('seat') ? {} : undefined
        },
        release: () => remove('seat'),
        discard: () => remove('etcd'),
      },
    } as unknown as Group
    await assert.rejects(new MemberActions(group).sync('a'), /killed/)
    await new MemberActions(group).sync('a')
    assert.deepEqual([...kept], [], interrupted)
  }
})

test('the only coordinator deletes leftover etcd data, unless its state is unconfirmed', async () => {
  const discards = async (stored: object | undefined, pendingSinceMs?: number): Promise<boolean> => {
    let isDiscarded = false
    const control = {
      serving: {},
      authority: { recovery: { pendingSinceMs } },
      term: { store: { get: async () => ({ value: jsonValue(['a']) }) } },
    }
    const participant = { stored, discard: async () => void (isDiscarded = true) }
    await retireFormerCoordinators({ config: { nodeId: 'a' }, node: { control }, participant } as unknown as Group)
    return isDiscarded
  }
  assert.equal(await discards(undefined), true)
  assert.equal(await discards(undefined, 1), false)
  assert.equal(await discards({}), false)
})
