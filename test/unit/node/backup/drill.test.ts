import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { put } from '../../../../src/base/store/control-store.ts'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import { drillBackup } from '../../../../src/node/backup/drill.ts'
import { CertificateAuthority } from '../../../../src/pki/coordinator/index.ts'
import { systemClock as clock, systemFiles as files, systemRandom as random } from '../../../../src/platform/index.ts'
import { Vault, type UnlockKey } from '../../../../src/storage/index.ts'
import { bytesOf, refusal } from '../../storage/support.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

const UNLOCK: UnlockKey = { kind: 'plot', secret: 'the-password-of-a-plot-'.repeat(4) }
const needs = { clock, random, log: silentLogger }

/** Creates a vault with a certificate authority, and a path for its backup. */
async function coordinator(t: TestContext): Promise<{ vault: Vault; backup: string; fingerprint: string }> {
  const folder = temporaryDirectory(t, 'p2p-test-')
  const vault = new Vault({ ...needs, files }, { path: join(folder, 'vault'), unlock: UNLOCK, createIfMissing: true })
  await vault.start(new AbortController().signal)
  t.after(() => vault.stop())
  const ca = new CertificateAuthority({ ...needs, store: vault.store }, {})
  await ca.start(new AbortController().signal)
  await ca.stop()
  return { vault, backup: join(folder, 'backup'), fingerprint: ca.trust.ca_fingerprint }
}

const leftOvers = (): string[] => readdirSync(tmpdir()).filter((name) => name.startsWith('p2p-drill-'))

test("starts the backup's certificate authority and cleans up afterwards", async (t) => {
  const { vault, backup, fingerprint } = await coordinator(t)
  const before = leftOvers()
  await vault.backup(backup)
  const { entries, revision } = vault.status()
  const report = await drillBackup(backup, { unlock: UNLOCK })
  assert.equal(report.fingerprint, fingerprint)
  assert.deepEqual([report.entries, report.revision], [entries, revision])
  assert.deepEqual(leftOvers(), before)
})

test('reports why a coordinator cannot be restored from a backup', async (t) => {
  const { vault, backup } = await coordinator(t)
  await vault.backup(`${backup}-whole`)
  const whole = await files.readFile(`${backup}-whole`)
  await assert.rejects(drillBackup(whole.subarray(0, 900), { unlock: UNLOCK }), refusal('P2P_STORAGE_DAMAGED'))
  const wrong: UnlockKey = { kind: 'plot', secret: 'another' }
  await assert.rejects(drillBackup(whole, { unlock: wrong }), refusal('P2P_STORAGE_UNLOCK_FAILED'))
  const elsewhere = { unlock: UNLOCK, rootKeyEntry: 'certs/other.key' }
  await assert.rejects(drillBackup(whole, elsewhere), refusal('P2P_STORAGE_DAMAGED', 'certs/other.key'))
  await put(vault.store, 'certs/ca_key.key', bytesOf('no key'))
  await vault.backup(`${backup}-changed`)
  await assert.rejects(
    drillBackup(`${backup}-changed`, { unlock: UNLOCK }),
    refusal('P2P_STORAGE_DAMAGED', 'private key'),
  )
})

test("tells the vault of one of several coordinators from a backup of the cluster's state", async (t) => {
  const { vault, backup } = await coordinator(t)
  await put(vault.store, 'etcd/seat', bytesOf('{}'))
  await vault.backup(backup)
  const { usesEtcd, cluster } = await drillBackup(backup, { unlock: UNLOCK })
  assert.deepEqual([usesEtcd, cluster], [true, undefined])
})
