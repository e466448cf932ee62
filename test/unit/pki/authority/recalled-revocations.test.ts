import assert from 'node:assert/strict'
import { createPublicKey, randomBytes } from 'node:crypto'
import { test } from 'node:test'
import { keyAuthorization } from '../../../../src/pki/challenge.ts'
import { RevocationLog } from '../../../../src/pki/coordinator/index.ts'
import { readCertificate } from '../../../../src/pki/index.ts'
import { createCsr, generateNodeKey } from '../../../../src/pki/x509/csr.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { MemoryStore } from '../../../support/memory-store.ts'
import { type Coordinator, connectionOf, startCoordinator } from '../coordinator.ts'

const MINUTE_MS = 60_000
const REVOKED = { code: 'P2P_PKI_REVOKED' }

/** Sets up a coordinator with one worker `w`, a backup, and helpers that request certificates. */
async function setUp() {
  const clock = new ManualClock(Date.now())
  const store = new MemoryStore()
  const answers = new Map<string, string>()
  const fetchChallenge = async ({ challenge }: { challenge: string }) => answers.get(challenge) ?? ''
  const start = (from: MemoryStore, recovery?: { restoredAtMs: number }): Promise<Coordinator> =>
    startCoordinator({ clock, store: from, fetchChallenge, ...(recovery && { recovery }) })

  /** Requests a certificate with a new key. @param current the certificate to renew; if omitted, the request is approved manually */
  async function certify(coordinator: Coordinator, current?: string): Promise<string> {
    const key = await generateNodeKey()
    const connection = connectionOf('10.0.0.7', randomBytes(32), current)
    const { enrolment } = coordinator
    const challenge = randomBytes(32).toString('base64url')
    answers.set(challenge, keyAuthorization(challenge, createPublicKey(key).export({ type: 'spki', format: 'der' })))
    const ask = () =>
      enrolment.request(
        {
          node_id: 'w',
          role: 'worker',
          csr: createCsr(key, 'w'),
          ip_addresses: [],
          dns_names: [],
          challenge,
          challenge_port: 8802,
          nonce: enrolment.nonce('n'.repeat(16), connection).nonce,
          proof: { kind: 'none' },
        },
        connection,
        new AbortController().signal,
      )
    const first = await ask()
    if (first.status === 'pending') await enrolment.approve('w', first.fingerprint)
    const answer = first.status === 'pending' ? await ask() : first
    assert.equal(answer.status, 'issued')
    clock.advance(MINUTE_MS)
    return answer.certificate_chain
  }

  const coordinator = await start(store)
  const joined = await certify(coordinator)
  const backup = store.copy()
  /** Restores the backup. @returns the new coordinator and the sealed records that workers hold */
  const restore = async () => {
    const log = new RevocationLog(coordinator)
    log.update()
    const told = log.after(0, 1_000).records
    clock.advance(MINUTE_MS)
    const restored = await start(backup, { restoredAtMs: clock.wallMs() })
    clock.advance(MINUTE_MS)
    return { restored, told }
  }
  return { clock, coordinator, certify, joined, restore }
}

/** @returns the nodes whose revocation was new to the coordinator */
async function recall({ ca, bans }: Coordinator, told: readonly string[]): Promise<string[]> {
  await bans.recall(told)
  const nodes = new Set<string>()
  await ca.recall(told, async ({ node_id: nodeId }) => void nodes.add(nodeId))
  return [...nodes]
}

const serialOf = (chain: string): string => readCertificate(chain).serial

test('revokes a node and its later certificates once a worker reports a revocation made after the backup', async () => {
  const { coordinator, certify, joined, restore } = await setUp()
  const renewed = await certify(coordinator, joined)
  await coordinator.ca.revokeNode('w')
  const { restored, told } = await restore()
  const { ca } = restored
  const got = [await certify(restored, joined), await certify(restored, renewed)]
  got.push(await certify(restored, got[1]))

  assert.deepEqual(await recall(restored, told), ['w'])
  for (const chain of [joined, renewed, ...got]) {
    assert.ok(ca.revocations.isRevoked(serialOf(chain)))
    await assert.rejects(certify(restored, chain), REVOKED)
  }
  assert.deepEqual(await recall(restored, told), [], 'reported once')
  assert.ok(ca.holder('w')?.revoked_at_ms)
  await certify(restored)
  assert.deepEqual(await recall(restored, told), [])
  assert.equal(ca.holder('w')?.revoked_at_ms, undefined, 'an admin has readmitted it')
})

test('keeps a node that was readmitted after the backup, whether it renews before or after workers report', async () => {
  for (const isEarly of [false, true]) {
    const { coordinator, certify, joined, restore } = await setUp()
    await coordinator.ca.revokeNode('w')
    const again = await certify(coordinator)
    const { restored, told } = await restore()
    const early = isEarly ? await certify(restored, again) : again
    assert.deepEqual(await recall(restored, told), ['w'])
    const late = await certify(restored, early)
    for (const chain of [again, early, late]) assert.ok(!restored.ca.revocations.isRevoked(serialOf(chain)))
    await assert.rejects(certify(restored, joined), REVOKED)
  }
})

test('stops a node that joined and was revoked after the backup from reclaiming its name with another key', async () => {
  const { coordinator, restore } = await setUp()
  const { ca } = coordinator
  const csr = await ca.readCsr(createCsr(await generateNodeKey(), 'late'))
  await ca.issue({ csr, identity: { nodeId: 'late', role: 'worker' }, dnsNames: [], ipAddresses: [] })
  await ca.revokeNode('late')
  const { restored, told } = await restore()
  assert.deepEqual(await recall(restored, told), ['late'])
  assert.ok(restored.ca.holder('late')?.revoked_at_ms)
})

test('accepts only records that this coordinator sealed', async () => {
  const { coordinator, restore } = await setUp()
  await coordinator.ca.revokeNode('w')
  const other = await setUp()
  await other.coordinator.ca.revokeNode('w')
  const { told: strange } = await other.restore()
  const { restored, told } = await restore()
  const [text = '', mac = ''] = (told[0] ?? '').split('.')
  const record = JSON.parse(Buffer.from(text, 'base64url').toString()) as object
  const changed = Buffer.from(JSON.stringify({ ...record, node_id: 'coordinator-1' })).toString('base64url')
  const lies = [...strange, `${changed}.${mac}`, text, `${text}.`, '', '.', 'null.x', `${text}.${'A'.repeat(43)}`]
  assert.deepEqual(await recall(restored, lies), [])
  assert.deepEqual(restored.ca.revokedSerials(), [])
})

test('recovers bans and lifted bans from after the backup, in any reporting order', async () => {
  const { clock, coordinator, restore } = await setUp()
  const { enrolment } = coordinator
  const stranger = 'f'.repeat(64)
  await enrolment.banNode('nosy', { fingerprint: stranger, reason: 'asks every night' })
  await enrolment.banNode('w')
  const { told: before } = await restore()
  await enrolment.unbanNode('w')
  const { restored, told } = await restore()
  for (const words of [told, before]) await recall(restored, words)
  const bans = restored.enrolment.bans()
  assert.deepEqual(
    bans.map(({ node_id: nodeId, reason }) => [nodeId, reason]),
    [['nosy', 'asks every night']],
  )
  assert.throws(() => restored.bans.check({ node_id: 'other', role: 'worker', fingerprint: stranger }), {
    code: 'P2P_PKI_BANNED',
  })
  restored.bans.check({ node_id: 'w', role: 'worker', fingerprint: 'e'.repeat(64) })

  // The clock is set back, but the later change still wins.
  clock.advance(-10 * MINUTE_MS)
  await restored.enrolment.banNode('w')
  await recall(restored, told)
  assert.ok(restored.enrolment.bans().some(({ node_id: nodeId }) => nodeId === 'w'))
})

test('restores only the revoked ACME and gateway certificates from after the backup to the CRL', async () => {
  const { coordinator, restore } = await setUp()
  const { ca } = coordinator
  const issue = async (holder: string) => {
    const csr = await ca.readCsr(createCsr(await generateNodeKey(), 'printer'))
    const { record } = await ca.issueServer({ csr, holder, dnsNames: ['printer.test'], ipAddresses: [] })
    return record.serial
  }
  const leaked = await issue('acme:1')
  const used = await issue('acme:1')
  const gateway = await issue('gateway:w')
  await ca.revokeSerial(leaked, 1)
  await ca.revokeGateway('w')
  await ca.revokeNode('w')
  const { restored, told } = await restore()
  await recall(restored, told)
  const isRevoked = (serial: string): boolean => restored.ca.revocations.isRevoked(serial)
  assert.deepEqual([leaked, gateway, used].map(isRevoked), [true, true, false])
  assert.equal(restored.ca.issued(leaked)?.revocation_reason, 1)
  assert.ok(restored.ca.holder('w')?.revoked_at_ms, 'the node is revoked too')
})
