import assert from 'node:assert/strict'
import { test } from 'node:test'
import { coordinatorHeaders } from '../../../../src/api/server/coordinator-headers.ts'
import { MemberTable } from '../../../support/member-table.ts'

test('announces a new version of the revocation lists after each revocation and each restart of the leader', () => {
  const membership = new MemberTable('c')
  const versionWith = (revokedCount: number, startedAtMs = 1) =>
    coordinatorHeaders(membership.coordinator('c', { revokedCount, startedAtMs }))['p2p-revocations']
  assert.equal(versionWith(0), undefined)
  assert.equal(new Set([versionWith(1), versionWith(2), versionWith(2), versionWith(2, 9)]).size, 3)
})

test('a worker names the leader as the source of the revocation lists', () => {
  const membership = new MemberTable('w').coordinator('c', { revokedCount: 1 })
  assert.match(coordinatorHeaders(membership)['p2p-revocations'] ?? '', /^\S+ c\.test:8001$/)
})
