import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startEtcd } from '../../../src/storage/etcd/etcd-process.ts'
import type { EtcdNeeds } from '../../../src/storage/etcd/needs.ts'
import { nextChild } from '../../support/next-child.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

test('the exit of etcd is reported even if its output cannot be read', {
  skip: process.platform === 'win32' && 'Windows nodes cannot run etcd',
}, async (t) => {
  const needs = { files: { async removeTree() {} } } as unknown as EtcdNeeds
  void nextChild().then((child) => child.stderr?.destroy(new Error('read failed')))

  const etcd = await startEtcd(needs, { path: 'false', version: '3.6.0' }, temporaryDirectory(t, 'p2p-etcd-'), [])

  assert.equal(await etcd.exited, 'etcd exited with code 1: no output')
})
