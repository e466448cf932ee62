import assert from 'node:assert/strict'
import { test } from 'node:test'
import { jsonValue, parseJsonValue, put } from '../../../../src/base/store/control-store.ts'
import { plainUsers } from '../../../../src/node/migrations/cluster/0006-plain-users.ts'
import { oneRepositoryPrefix } from '../../../../src/node/migrations/cluster/0007-one-repository-prefix.ts'
import { previewLimits } from '../../../../src/node/migrations/cluster/0008-preview-limits.ts'
import { MemoryStore } from '../../../support/memory-store.ts'

/** Applies the migration twice, and returns all entries. */
async function migrated(migration: typeof plainUsers, entries: Record<string, object>): Promise<object> {
  const store = new MemoryStore()
  for (const [key, value] of Object.entries(entries)) await put(store, key, jsonValue(value))

  await migration({ store }).apply(new AbortController().signal)
  await migration({ store }).apply(new AbortController().signal)
  return Object.fromEntries((await store.range('')).map(({ key, value }) => [key, parseJsonValue(value)]))
}

test('members, their sessions and unlisted accounts lose their wrappers', async () => {
  const member = { name: 'ada', role: 'operator', projects: ['shop'], password: 'hash' }
  const unlisted = { name: 'ci', role: 'viewer', is_unlisted: true, program: { rights: 'deploy' } }
  const session = { user: 'ada', projects: ['shop'], refresh: 'hash', spent: ['old'] }
  const admin = { name: 'bo', role: 'admin' }

  assert.deepEqual(
    await migrated(plainUsers, {
      'auth/users/ada': { name: 'ada', role: 'viewer', member },
      'auth/users/bo': admin,
      'auth/users/ci': { name: 'ci', role: 'viewer', unlisted },
      'auth/sessions/1': { user: 'ada', projects: ['shop'], spent: [], member: session },
    }),
    { 'auth/users/ada': member, 'auth/users/bo': admin, 'auth/users/ci': unlisted, 'auth/sessions/1': session },
  )
})

test('repositories move to one prefix with their restrictions, and a record that is already there wins', async () => {
  assert.deepEqual(
    await migrated(oneRepositoryPrefix, {
      'deploy/external-repository/blog': { isExternal: true },
      'deploy/checked-repository/shop': { checks: ['test'] },
      'deploy/checked-repository/wiki': { url: 'stale' },
      'deploy/repository/wiki': { url: 'current' },
    }),
    {
      'deploy/repository/blog': { isExternal: true },
      'deploy/repository/shop': { checks: ['test'] },
      'deploy/repository/wiki': { url: 'current' },
    },
  )
})

test('previews get the default limits, unless they have their own', async () => {
  const own = { instances: 3, memoryMb: 64 }

  assert.deepEqual(
    await migrated(previewLimits, { 'deploy/preview-settings/blog': { max: 2 }, 'deploy/preview-settings/shop': own }),
    { 'deploy/preview-settings/blog': { max: 2, instances: 1, memoryMb: 1_024 }, 'deploy/preview-settings/shop': own },
  )
})
