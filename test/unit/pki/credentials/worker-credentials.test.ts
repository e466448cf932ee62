import assert from 'node:assert/strict'
import { createPrivateKey, randomBytes, X509Certificate } from 'node:crypto'
import { type TestContext, test } from 'node:test'
import {
  createWorkerCredentials,
  type EnrolmentDial,
  fetchChallenge,
  type MachineJoinSecret,
  type CredentialRenewer,
  type WorkerCredentialsOptions,
  readCertificate,
} from '../../../../src/pki/index.ts'
import { systemRandom } from '../../../../src/platform/index.ts'
import { type Coordinator, type CoordinatorSetup, startCoordinator } from '../coordinator.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { MemoryStore } from '../../../support/memory-store.ts'
import { RecordingLogger } from '../../../support/recording-logger.ts'
import { until } from '../../../support/until.ts'

const HOUR_MS = 3_600_000
const plotJoinKey = randomBytes(32)

interface Worker {
  identity: CredentialRenewer
  store: MemoryStore
  clock: ManualClock
  log: RecordingLogger
  names: { ipAddresses: string[]; dnsNames: string[] }
  start(): Promise<void>
}

interface WorkerSetup extends Partial<WorkerCredentialsOptions> {
  store?: MemoryStore
  clock?: ManualClock
  dial?: EnrolmentDial
}

/** A worker that answers challenges over real HTTP on loopback. */
function createWorker(t: TestContext, coordinator: Coordinator, setup: WorkerSetup = {}): Worker {
  const { store = new MemoryStore(), clock = coordinator.clock, dial = coordinator.dial, ...options } = setup
  const log = new RecordingLogger()
  const names: Worker['names'] = { ipAddresses: ['127.0.0.1'], dnsNames: [] }
  const identity = createWorkerCredentials(
    { store, clock, random: systemRandom, log, dial },
    {
      nodeId: 'worker-1',
      role: 'worker',
      coordinatorAddresses: ['coordinator:8001'],
      challengePort: 0,
      challengeAddress: '127.0.0.1',
      ipAddresses: () => names.ipAddresses,
      dnsNames: () => names.dnsNames,
      ...options,
    },
  )
  t.after(() => identity.stop())
  return { identity, store, clock, log, names, start: () => identity.start(new AbortController().signal) }
}

async function setUp(t: TestContext, setup: CoordinatorSetup = {}): Promise<Coordinator> {
  const coordinator = await startCoordinator(setup)
  t.after(() => coordinator.stop())
  return coordinator
}

async function token(coordinator: Coordinator, options: { uses?: number; ttlMs?: number } = {}): Promise<string> {
  return (await coordinator.enrolment.createToken({ role: 'worker', uses: 1, ttlMs: 600_000, ...options })).token
}

function changed(identity: CredentialRenewer): Promise<void> {
  return new Promise((resolve) => {
    const unlisten = identity.onChange(() => {
      unlisten()
      resolve()
    })
  })
}

/** Advances the clock past the retry delay after each failed attempt. */
async function letPass(worker: Worker, attempts: number): Promise<number[]> {
  const waits: number[] = []
  for (let i = 0; i < attempts; i++) {
    await until(() => worker.clock.waiting.some((ms) => ms <= 30_000))
    const waitMs = worker.clock.waiting[0] as number
    waits.push(waitMs)
    worker.clock.advance(waitMs)
  }
  return waits
}

test('joins with a token through the full exchange', async (t) => {
  const coordinator = await setUp(t)
  const worker = createWorker(t, coordinator, { join: { token: await token(coordinator) } })
  await worker.start()
  assert.deepEqual(worker.identity.identity(), { cluster: coordinator.ca.cluster, role: 'worker', nodeId: 'worker-1' })
  const { certificateChainPem, keyPem, trustPem } = worker.identity.current()
  assert.equal(trustPem, coordinator.ca.trust.ca_certificate)
  assert.ok(new X509Certificate(certificateChainPem).checkPrivateKey(createPrivateKey(keyPem)))
  assert.deepEqual(worker.identity.certificate().ipAddresses, ['127.0.0.1', '::1'])
  assert.deepEqual(coordinator.requests, ['/internal/ca-cert', '/internal/cert-nonce', '/internal/cert-request'])
  assert.deepEqual(
    worker.store.keys('certs/').toSorted(),
    ['certs/ca_cert.cer', 'certs/node_cert.cer', 'certs/node_key.key', 'certs/requested'],
    'nothing of the joining is left',
  )
})

test('restarts with the same certificate without contacting the coordinator', async (t) => {
  const coordinator = await setUp(t)
  const first = createWorker(t, coordinator, { join: { token: await token(coordinator) } })
  await first.start()
  const { serial } = first.identity.certificate()
  await first.identity.stop()
  coordinator.network.isUp = false
  const second = createWorker(t, coordinator, { store: first.store })
  await second.start()
  assert.equal(second.identity.certificate().serial, serial)
})

test('joins without approval using the shared key file', async (t) => {
  const coordinator = await setUp(t, { enrolment: { plotJoinKey } })
  const worker = createWorker(t, coordinator, { plotJoinKey })
  await worker.start()
  assert.match(JSON.stringify(worker.log.matching(/received/)), /"trustedBy":"plot"/)
})

test("joins without approval using the machine's join secret", async (t) => {
  const hostJoinKey = randomBytes(32)
  const coordinator = await setUp(t, { enrolment: { plotJoinKey: randomBytes(32), hostJoinKey } })
  const secret: MachineJoinSecret = { fingerprint: coordinator.ca.trust.ca_fingerprint, key: hostJoinKey }
  const worker = createWorker(t, coordinator, { plotJoinKey, hostJoinSecret: () => Promise.resolve(secret) })
  await worker.start()
  assert.match(JSON.stringify(worker.log.matching(/received/)), /"trustedBy":"host"/)
})

test('joins several nodes on one machine concurrently with the same challenge port configured', async (t) => {
  const coordinator = await setUp(t, { enrolment: { plotJoinKey } })
  const blocker = createWorker(t, coordinator, { nodeId: 'worker-0', plotJoinKey })
  await blocker.start()
  const challengePort = 20_000 + (process.pid % 10_000)
  const workers = ['a', 'b', 'c'].map((nodeId) => createWorker(t, coordinator, { nodeId, plotJoinKey, challengePort }))
  await Promise.all(workers.map((worker) => worker.start()))
  assert.deepEqual(
    workers.map(({ identity }) => identity.identity().nodeId),
    ['a', 'b', 'c'],
  )
})

test('closes the challenge port after joining', async (t) => {
  const coordinator = await setUp(t, { enrolment: { plotJoinKey } })
  let port = 0
  const dial: EnrolmentDial = async (address, options) => {
    const session = await coordinator.dial(address, options)
    return {
      ...session,
      request: (method, path, json, signal) => {
        port ||= (json as { challenge_port?: number } | undefined)?.challenge_port ?? 0
        return session.request(method, path, json, signal)
      },
    }
  }
  await createWorker(t, coordinator, { plotJoinKey, dial }).start()
  assert.ok(port > 0)
  await assert.rejects(fetch(`http://127.0.0.1:${port}/`), /fetch failed/)
})

test('never sends a token to another cluster', async (t) => {
  const coordinator = await setUp(t)
  const other = await setUp(t)
  const worker = createWorker(t, coordinator, { join: { token: await token(other) } })
  await assert.rejects(worker.start(), {
    code: 'P2P_PKI_UNTRUSTED_COORDINATOR',
    message: /join token is for the cluster/,
  })
  assert.ok(!coordinator.requests.includes('/internal/cert-request'))
})

test('sends no proof to a man in the middle with its own CA', async (t) => {
  const coordinator = await setUp(t, { enrolment: { plotJoinKey } })
  const attacker = await setUp(t)
  // It presents its own chain and forwards every request to the real coordinator.
  const dial: EnrolmentDial = async (address, options) => {
    const real = await coordinator.dial(address, options)
    const { peerChainPem } = await attacker.dial(address, options)
    return { ...real, peerChainPem, exporter: () => randomBytes(32) }
  }
  const withToken = createWorker(t, coordinator, { dial, join: { token: await token(coordinator) } })
  await assert.rejects(withToken.start(), { code: 'P2P_PKI_UNTRUSTED_COORDINATOR' })
  const withPlot = createWorker(t, coordinator, { dial, plotJoinKey })
  await assert.rejects(withPlot.start(), { code: 'P2P_PKI_UNTRUSTED_COORDINATOR' })
  assert.ok(!coordinator.requests.includes('/internal/cert-request'))
})

test('does not mistake another worker for the coordinator', async (t) => {
  const coordinator = await setUp(t)
  const impostor = createWorker(t, coordinator, { nodeId: 'impostor', join: { token: await token(coordinator) } })
  await impostor.start()
  const dial: EnrolmentDial = async (address, options) => {
    const real = await coordinator.dial(address, options)
    return { ...real, peerChainPem: [impostor.identity.current().certificateChainPem] }
  }
  const worker = createWorker(t, coordinator, { dial, join: { token: await token(coordinator) } })
  await assert.rejects(worker.start(), { code: 'P2P_PKI_UNTRUSTED_COORDINATOR', message: /belongs to worker impostor/ })
})

test('rejects a certificate issued for a different key', async (t) => {
  const coordinator = await setUp(t)
  const other = createWorker(t, coordinator, { nodeId: 'other', join: { token: await token(coordinator) } })
  await other.start()
  const dial: EnrolmentDial = async (address, options) => {
    const real = await coordinator.dial(address, options)
    return {
      ...real,
      request: async (method, path, json, signal) => {
        const answer = await real.request(method, path, json, signal)
        const { certificateChainPem: certificate_chain } = other.identity.current()
        return path.endsWith('cert-request')
          ? { ...answer, body: { ...(answer.body as object), certificate_chain } }
          : answer
      },
    }
  }
  const worker = createWorker(t, coordinator, { dial, join: { token: await token(coordinator) } })
  await assert.rejects(worker.start(), { code: 'P2P_PKI_UNTRUSTED_COORDINATOR', message: /different key or name/ })
})

test('fails startup with the error code of a permanent rejection', async (t) => {
  const coordinator = await setUp(t)
  await createWorker(t, coordinator, { join: { token: await token(coordinator) } }).start()
  const taken = createWorker(t, coordinator, { join: { token: await token(coordinator) } })
  await assert.rejects(taken.start(), { code: 'P2P_PKI_NODE_ID_TAKEN' })

  const single = await token(coordinator)
  await createWorker(t, coordinator, { nodeId: 'worker-2', join: { token: single } }).start()
  const late = createWorker(t, coordinator, { nodeId: 'worker-3', join: { token: single } })
  await assert.rejects(late.start(), { code: 'P2P_PKI_TOKEN_USED_UP' })

  const short = await token(coordinator, { ttlMs: 60_000 })
  coordinator.clock.advance(60_000)
  const expired = createWorker(t, coordinator, { nodeId: 'worker-4', join: { token: short } })
  await assert.rejects(expired.start(), { code: 'P2P_PKI_TOKEN_EXPIRED', message: /coordinator:8001/ })

  assert.throws(() => createWorker(t, coordinator, { join: { token: 'P2P1-typo' } }), { code: 'P2P_PKI_TOKEN_INVALID' })
})

test('retries while the coordinator is unreachable, logs once, and joins when it returns', async (t) => {
  const coordinator = await setUp(t, { enrolment: { plotJoinKey } })
  coordinator.network.isUp = false
  const worker = createWorker(t, coordinator, { plotJoinKey, clock: new ManualClock(Date.now()) })
  const started = worker.start()
  const waits = await letPass(worker, 12)
  assert.ok((waits[0] as number) <= 250 && (waits[0] as number) >= 125, String(waits))
  assert.ok(Math.max(...waits) <= 30_000 && (waits.at(-1) as number) >= 15_000, String(waits))
  assert.equal(worker.log.matching(/Failed to obtain certificate; retrying/).length, 1)
  await until(() => worker.clock.waiting.length > 0)
  coordinator.network.isUp = true
  coordinator.clock.advance(worker.clock.wallMs() - coordinator.clock.wallMs())
  worker.clock.advance(30_000)
  await started
  assert.equal(worker.log.matching(/reachable again/).length, 1)
})

test('tries the next coordinator if one is unreachable', async (t) => {
  const coordinator = await setUp(t, { enrolment: { plotJoinKey } })
  const tried: string[] = []
  const dial: EnrolmentDial = (address, options) => {
    tried.push(address)
    return address === 'a:8001' ? Promise.reject(new Error('refused')) : coordinator.dial(address, options)
  }
  const worker = createWorker(t, coordinator, { plotJoinKey, dial, coordinatorAddresses: ['a:8001', 'b:8001'] })
  await worker.start()
  assert.deepEqual(tried, ['a:8001', 'b:8001'])
})

test('reports a retryable error for an address that is not a coordinator', async (t) => {
  const coordinator = await setUp(t)
  const dial: EnrolmentDial = async (address, options) => ({
    ...(await coordinator.dial(address, options)),
    request: () => Promise.resolve({ status: 404, body: '<html>' }),
  })
  const worker = createWorker(t, coordinator, { dial })
  const giveUp = new AbortController()
  const started = worker.identity.start(giveUp.signal)
  await letPass(worker, 1)
  assert.match(JSON.stringify(worker.log.lines), /Check that this is a coordinator's address/)
  giveUp.abort(new Error('given up'))
  await assert.rejects(started, /given up/)
})

test('retries after an internal error of the coordinator', async (t) => {
  const coordinator = await setUp(t)
  const dial: EnrolmentDial = async (address, options) => ({
    ...(await coordinator.dial(address, options)),
    request: () => Promise.resolve({ status: 500, body: { code: 'P2P_RPC_INTERNAL', detail: 'Internal error' } }),
  })
  const worker = createWorker(t, coordinator, { dial })
  const giveUp = new AbortController()
  const started = worker.identity.start(giveUp.signal)
  await letPass(worker, 2)
  assert.match(JSON.stringify(worker.log.lines), /retrying.*Internal error/)
  giveUp.abort(new Error('given up'))
  await assert.rejects(started, /given up/)
})

test('shows both fingerprints while awaiting approval and starts once approved', async (t) => {
  const coordinator = await setUp(t)
  const worker = createWorker(t, coordinator, { join: {} })
  const started = worker.start()
  await until(() => coordinator.enrolment.pending().length === 1)
  const [pending] = coordinator.enrolment.pending()
  await coordinator.enrolment.approve('worker-1', pending?.fingerprint)
  await started
  assert.equal(worker.identity.certificate().keyFingerprint, pending?.fingerprint)
})

/** Sets up a coordinator whose long polls for approval are ended by the test. */
async function setUpPolled(t: TestContext) {
  let proved = 0
  let poll = new AbortController()
  const coordinator = await setUp(t, {
    fetchChallenge: async (target, signal) => {
      const answer = await fetchChallenge(target, signal)
      proved++
      return answer
    },
  })
  const dial: EnrolmentDial = async (address, options) => {
    const session = await coordinator.dial(address, options)
    poll = new AbortController()
    const request: typeof session.request = (method, path, json) => session.request(method, path, json, poll.signal)
    return { ...session, request }
  }
  /** Ends the given poll (counted from 1) once it is waiting. The request before the first poll gets an immediate response. */
  const endPoll = async (number: number): Promise<void> => {
    await until(() => proved === number + 1)
    poll.abort()
    await until(() => coordinator.clock.waiting.includes(1_000))
  }
  return { coordinator, dial, endPoll }
}

test('reuses the pending request when polling again and logs it once', async (t) => {
  const { coordinator, dial, endPoll } = await setUpPolled(t)
  const worker = createWorker(t, coordinator, { dial })
  const started = worker.start()
  for (let poll = 1; poll <= 3; poll++) {
    await endPoll(poll)
    worker.clock.advance(1_000)
  }
  const [pending, ...others] = coordinator.enrolment.pending()
  assert.deepEqual(others, [])
  const said = worker.log.matching(/Waiting for approval/)
  assert.equal(said.length, 1)
  assert.equal(said[0]?.fields?.fingerprint, pending?.fingerprint)
  assert.equal(said[0]?.fields?.caFingerprint, coordinator.ca.trust.ca_fingerprint)
  assert.equal(coordinator.log.matching(/Node awaiting approval/).length, 1)
  await coordinator.enrolment.approve('worker-1')
  await started
})

test('does not switch clusters while awaiting approval', async (t) => {
  const { coordinator, dial, endPoll } = await setUpPolled(t)
  const attacker = await setUp(t)
  let target = dial
  const worker = createWorker(t, coordinator, { dial: (address, options) => target(address, options) })
  const started = worker.start()
  await endPoll(1)
  target = attacker.dial
  worker.clock.advance(1_000)
  await assert.rejects(started, {
    code: 'P2P_PKI_UNTRUSTED_COORDINATOR',
    message: /this node is awaiting approval from the cluster/,
  })
  // A token identifies the cluster unambiguously.
  const withToken = createWorker(t, attacker, { store: worker.store, join: { token: await token(attacker) } })
  await withToken.start()
})

test('fails when rejected and creates a new request on the next start', async (t) => {
  const coordinator = await setUp(t)
  const worker = createWorker(t, coordinator)
  const rejected = assert.rejects(worker.start(), { code: 'P2P_PKI_REJECTED' })
  await until(() => coordinator.enrolment.pending().length === 1)
  const [first] = coordinator.enrolment.pending()
  await coordinator.enrolment.reject('worker-1')
  await rejected
  const again = createWorker(t, coordinator, { store: worker.store })
  const started = again.start()
  await until(() => coordinator.enrolment.pending().length === 1)
  assert.notEqual(coordinator.enrolment.pending()[0]?.fingerprint, first?.fingerprint)
  await coordinator.enrolment.approve('worker-1')
  await started
})

test('loses neither the token nor the node ID in a crash between issuing and storing', async (t) => {
  const coordinator = await setUp(t)
  const oneToken = await token(coordinator)
  const store = new MemoryStore()
  const dial: EnrolmentDial = async (address, options) => {
    const session = await coordinator.dial(address, options)
    const request: typeof session.request = async (method, path, json, signal) => {
      const answer = await session.request(method, path, json, signal)
      if (path.endsWith('cert-request')) store.failure = new Error('crashed')
      return answer
    }
    return { ...session, request }
  }
  const giveUp = new AbortController()
  const crashing = createWorker(t, coordinator, { store, dial, join: { token: oneToken } })
  const crashed = crashing.identity.start(giveUp.signal)
  await until(() => store.failure !== undefined && crashing.clock.waiting.length > 0)
  giveUp.abort(new Error('crashed'))
  await assert.rejects(crashed, /crashed/)

  store.failure = undefined
  const restarted = createWorker(t, coordinator, { store, join: { token: oneToken } })
  await restarted.start()
  assert.equal(restarted.identity.identity().nodeId, 'worker-1')
})

test('renews a certificate in place with a new key before it expires', async (t) => {
  const coordinator = await setUp(t, { enrolment: { plotJoinKey }, ca: { leafLifetimeMs: 60_000 } })
  const worker = createWorker(t, coordinator, { plotJoinKey })
  await worker.start()
  for (let i = 0; i < 5; i++) {
    const before = worker.identity.certificate()
    const bothChanged = [changed(worker.identity), changed(coordinator.identity)]
    coordinator.clock.advance(30_500)
    await Promise.all(bothChanged)
    const after = worker.identity.certificate()
    assert.notEqual(after.keyFingerprint, before.keyFingerprint)
    assert.ok(before.notAfterMs > coordinator.clock.wallMs(), 'the old certificate had not expired')
    assert.equal(readCertificate(worker.identity.current().certificateChainPem).serial, after.serial)
  }
  assert.ok(!worker.log.text().includes('CRITICAL'))
})

test('keeps 60-second certificates valid for 15 minutes of intermittent coordinator outages', async (t) => {
  const coordinator = await setUp(t, { enrolment: { plotJoinKey }, ca: { leafLifetimeMs: 60_000 } })
  let sessions = 0
  const dial: EnrolmentDial = async (address, options) => {
    const session = await coordinator.dial(address, options)
    sessions++
    return {
      ...session,
      close: async () => {
        sessions--
      },
    }
  }
  const worker = createWorker(t, coordinator, { plotJoinKey, dial })
  await worker.start()
  const serials = new Set<string>()
  for (let second = 0; second < 900; second += 5) {
    coordinator.network.isUp = second % 60 < 45
    coordinator.clock.advance(5_000)
    // Both identities are waiting on their next timer, and no other timer is pending.
    await until(() => sessions === 0 && coordinator.clock.waiting.length === 2)
    const { notAfterMs, serial } = worker.identity.certificate()
    assert.ok(notAfterMs > coordinator.clock.wallMs(), `expired at second ${second}`)
    serials.add(serial)
  }
  assert.ok(serials.size >= 15, String(serials.size))
  assert.ok(worker.log.matching(/Failed to obtain certificate; retrying/).length > 0, 'the coordinator was missed')
})

test('renews and refreshes trust at the new address of a coordinator that moved', async (t) => {
  const coordinator = await setUp(t, { enrolment: { plotJoinKey } })
  const stranger = await setUp(t)
  const known: string[] = []
  const dialled: string[] = []
  /** The first old address is unreachable, and the second belongs to another cluster's coordinator. */
  const dial: EnrolmentDial = async (address, options) => {
    dialled.push(address)
    if (known.length === 0 || address === 'new:8001') return coordinator.dial(address, options)
    if (address === 'old-1:8001') throw new Error('no route to host')
    return stranger.dial(address, options)
  }
  const coordinatorAddresses = ['old-1:8001', 'old-2:8001']
  const worker = createWorker(t, coordinator, {
    plotJoinKey,
    dial,
    coordinatorAddresses,
    knownCoordinators: () => known,
  })
  await worker.start()
  const before = worker.identity.certificate().serial
  known.push('old-1:8001', 'new:8001')
  dialled.length = 0
  const renewed = changed(worker.identity)
  worker.identity.renewNow()
  await renewed
  assert.notEqual(worker.identity.certificate().serial, before)
  assert.deepEqual(dialled, ['old-1:8001', 'old-2:8001', 'new:8001'], 'each address once, configured ones first')
  dialled.length = 0
  worker.identity.trustMayHaveChanged()
  await until(() => dialled.includes('new:8001'))
})

test('waits for known coordinators when the old address belongs to another cluster', async (t) => {
  const coordinator = await setUp(t, { enrolment: { plotJoinKey } })
  const stranger = await setUp(t)
  const known: string[] = []
  const dial: EnrolmentDial = (address, options) =>
    known.length === 0 || address === 'new:8001' ? coordinator.dial(address, options) : stranger.dial(address, options)
  const worker = createWorker(t, coordinator, { plotJoinKey, dial, knownCoordinators: () => known })
  await worker.start()
  known.push('new:8001')
  coordinator.network.isUp = false
  worker.identity.renewNow()
  await letPass(worker, 3)
  assert.deepEqual(worker.log.matching(/renewal failed permanently/), [])
})

test('validates a new address and adds it to the certificate', async (t) => {
  const coordinator = await setUp(t, { enrolment: { plotJoinKey } })
  const worker = createWorker(t, coordinator, { plotJoinKey })
  await worker.start()
  const before = worker.identity.certificate()
  worker.identity.addressesChanged()
  worker.names.ipAddresses = ['127.0.0.1', '127.0.0.2']
  // The listener on 127.0.0.1 is unreachable at that address, so the address is omitted from the certificate and not requested again.
  worker.names.dnsNames = ['localhost']
  const renewed = changed(worker.identity)
  worker.identity.addressesChanged()
  await renewed
  assert.notEqual(worker.identity.certificate().serial, before.serial)
  assert.deepEqual(worker.identity.certificate().ipAddresses, ['127.0.0.1', '::1'])
  const requests = coordinator.requests.length
  worker.identity.addressesChanged()
  await until(() => coordinator.clock.waiting.length > 0)
  assert.equal(coordinator.requests.length, requests)
})

test('renews a certificate early on request', async (t) => {
  const coordinator = await setUp(t, { enrolment: { plotJoinKey } })
  const worker = createWorker(t, coordinator, { plotJoinKey })
  await worker.start()
  const before = worker.identity.certificate()
  const renewed = changed(worker.identity)
  worker.identity.renewNow()
  await renewed
  assert.notEqual(worker.identity.certificate().serial, before.serial)
})

test('renews once more if it is asked to while a request is under way, as when the node has just been promoted', async (t) => {
  const coordinator = await setUp(t, { enrolment: { plotJoinKey } })
  let onDial = (): void => {}
  const dial: EnrolmentDial = (address, options) => {
    onDial()
    return coordinator.dial(address, options)
  }
  const worker = createWorker(t, coordinator, { plotJoinKey, dial })
  await worker.start()
  let renewals = 0
  worker.identity.onChange(() => renewals++)
  onDial = () => {
    onDial = () => {}
    worker.identity.renewNow()
  }

  worker.identity.renewNow()
  await until(() => renewals === 2)
})

test('does not wait out its retry delay when it is asked to renew', async (t) => {
  const coordinator = await setUp(t, { enrolment: { plotJoinKey } })
  const worker = createWorker(t, coordinator, { plotJoinKey })
  await worker.start()
  const before = worker.identity.certificate().serial
  coordinator.network.isUp = false
  worker.identity.renewNow()
  await until(() => worker.log.matching(/Failed to obtain certificate/).length > 0)

  coordinator.network.isUp = true
  worker.identity.renewNow()
  await until(() => worker.identity.certificate().serial !== before)
})

test('detects on startup that the address changed while the node was down', async (t) => {
  const coordinator = await setUp(t, { enrolment: { plotJoinKey } })
  const worker = createWorker(t, coordinator, { plotJoinKey })
  await worker.start()
  await worker.identity.stop()
  const again = createWorker(t, coordinator, { plotJoinKey, store: worker.store })
  again.names.dnsNames = ['new-name.test']
  await again.start()
  await changed(again.identity)
  assert.notEqual(again.identity.certificate().serial, worker.identity.certificate().serial)
})

test('renews with the old key after being offline past the certificate expiry', async (t) => {
  const coordinator = await setUp(t, { enrolment: { plotJoinKey }, ca: { leafLifetimeMs: 24 * HOUR_MS } })
  const worker = createWorker(t, coordinator, { plotJoinKey })
  await worker.start()
  await worker.identity.stop()
  coordinator.clock.advance(30 * 24 * HOUR_MS)
  await until(() => coordinator.identity.certificate().notAfterMs > coordinator.clock.wallMs())
  // Without key file or token: the old certificate is enough.
  const again = createWorker(t, coordinator, { store: worker.store })
  await again.start()
  assert.ok(again.identity.certificate().notAfterMs > coordinator.clock.wallMs())
})

/** Advances the clock until the coordinator has the worker's approval request. */
async function untilPending(coordinator: Coordinator): Promise<void> {
  await until(() => {
    if (coordinator.enrolment.pending().length > 0) return true
    if (coordinator.underWay === 0) coordinator.clock.advance(1_000)
    return false
  })
}

test('reports a revocation, requests approval and rejoins once approved', async (t) => {
  const coordinator = await setUp(t, { enrolment: { plotJoinKey } })
  const worker = createWorker(t, coordinator, { plotJoinKey })
  await worker.start()
  const old = worker.identity.certificate()
  await coordinator.enrolment.revokeNode('worker-1')
  worker.identity.notAccepted({ reason: 'the certificate has been revoked' })
  const accepted = worker.identity.accepted(new AbortController().signal)
  await untilPending(coordinator)
  const [waiting] = coordinator.enrolment.pending()
  await until(() => worker.identity.refusal()?.fingerprint === waiting?.fingerprint)
  assert.match(worker.identity.refusal()?.reason ?? '', /worker-1 were revoked at .* p2p nodes approve worker-1/)
  assert.match(worker.log.text(), /revoked; requesting to rejoin.*Waiting for approval/s)
  await coordinator.enrolment.approve('worker-1')
  coordinator.clock.advance(1_000)
  await accepted
  assert.equal(worker.identity.refusal(), undefined)
  assert.notEqual(worker.identity.certificate().keyFingerprint, old.keyFingerprint)
  assert.ok(!coordinator.ca.revocations.isRevoked(worker.identity.certificate().serial))
})

test('requests approval automatically once a ban is lifted, even across a restart', async (t) => {
  // Much longer than the delays below, so that the coordinator's own certificate does not expire.
  const coordinator = await setUp(t, { enrolment: { plotJoinKey }, ca: { leafLifetimeMs: HOUR_MS } })
  const worker = createWorker(t, coordinator, { plotJoinKey })
  await worker.start()
  await coordinator.enrolment.banNode('worker-1')
  worker.identity.notAccepted({ reason: 'the certificate has been revoked' })
  await until(() => /worker-1 is banned/.test(worker.identity.refusal()?.reason ?? ''))
  await worker.identity.stop()
  coordinator.clock.advance(2 * HOUR_MS)
  await until(() => coordinator.identity.certificate().notAfterMs > coordinator.clock.wallMs())
  const again = createWorker(t, coordinator, { plotJoinKey, store: worker.store })
  const started = again.start()
  await until(() => /is banned/.test(again.log.text()))
  assert.deepEqual(coordinator.enrolment.pending(), [])
  await coordinator.enrolment.unbanNode('worker-1')
  await untilPending(coordinator)
  await coordinator.enrolment.approve('worker-1')
  coordinator.clock.advance(1_000)
  await started
})

test('gives up and notifies waiters when an admin rejects a revoked node', async (t) => {
  const coordinator = await setUp(t, { enrolment: { plotJoinKey } })
  const worker = createWorker(t, coordinator, { plotJoinKey })
  await worker.start()
  await coordinator.enrolment.revokeNode('worker-1')
  worker.identity.notAccepted({ reason: 'the certificate has been revoked' })
  const accepted = assert.rejects(worker.identity.accepted(new AbortController().signal), { code: 'P2P_PKI_REJECTED' })
  await untilPending(coordinator)
  await coordinator.enrolment.reject('worker-1')
  coordinator.clock.advance(1_000)
  await accepted
  assert.match(worker.log.text(), /CRITICAL/)
})

test('requires approval for a reinstalled machine that uses the name of a revoked node', async (t) => {
  const coordinator = await setUp(t, { enrolment: { plotJoinKey } })
  const first = createWorker(t, coordinator, { plotJoinKey })
  await first.start()
  await first.identity.stop()
  await coordinator.enrolment.revokeNode('worker-1')
  const second = createWorker(t, coordinator, { plotJoinKey })
  const started = second.start()
  await untilPending(coordinator)
  await coordinator.enrolment.approve('worker-1')
  coordinator.clock.advance(1_000)
  await started
})

test('rejoins with a new key when a revoked node is given a new token', async (t) => {
  const coordinator = await setUp(t)
  const worker = createWorker(t, coordinator, { join: { token: await token(coordinator) } })
  await worker.start()
  const old = worker.identity.certificate()
  await worker.identity.stop()
  await coordinator.enrolment.revokeNode('worker-1')
  coordinator.clock.advance(1_000)
  const again = createWorker(t, coordinator, { store: worker.store, join: { token: await token(coordinator) } })
  await again.start()
  await changed(again.identity)
  const { serial, keyFingerprint } = again.identity.certificate()
  assert.notEqual(keyFingerprint, old.keyFingerprint)
  assert.ok(!coordinator.ca.revocations.isRevoked(serial))
})

/** Sets up a coordinator, its backup and the restored coordinator. `dial` connects to whichever is running. */
async function setUpRestored(t: TestContext, enrolment: CoordinatorSetup['enrolment'] = {}) {
  const before = await setUp(t, { enrolment })
  let backup = before.store.copy()
  let current = before
  return {
    before,
    dial: (...call: Parameters<EnrolmentDial>) => current.dial(...call),
    backUp: () => void (backup = before.store.copy()),
    restore: async (): Promise<Coordinator> => {
      current = await setUp(t, { enrolment, store: backup, clock: before.clock })
      return current
    },
  }
}

test('rejoins with the original join method after the coordinator is restored from an older backup', async (t) => {
  const { before, dial, restore } = await setUpRestored(t, { plotJoinKey })
  const worker = createWorker(t, before, { dial, plotJoinKey })
  await worker.start()
  const old = worker.identity.certificate()
  const restored = await restore()
  assert.equal(restored.ca.issued(old.serial), undefined)
  const renewed = changed(worker.identity)
  worker.identity.renewNow()
  await renewed
  const { serial, keyFingerprint } = worker.identity.certificate()
  assert.notEqual(keyFingerprint, old.keyFingerprint)
  assert.equal(restored.ca.holder('worker-1')?.key_fingerprint, keyFingerprint)
  assert.match(worker.log.text(), /WARNING.*refused to renew the certificate\. This node will rejoin.*restored from/s)
  // From here on it behaves like any other node.
  const again = changed(worker.identity)
  worker.identity.renewNow()
  await again
  assert.notEqual(worker.identity.certificate().serial, serial)
  assert.equal((await restored.enrolment.revokeNode('worker-1')).length, 2)
})

test('keeps running while awaiting approval after a restore, and logs the fix on both sides', async (t) => {
  const { before, dial, restore } = await setUpRestored(t)
  const worker = createWorker(t, before, { dial, join: { token: await token(before) } })
  await worker.start()
  const old = worker.identity.certificate()
  const restored = await restore()
  worker.identity.renewNow()
  await until(() => restored.enrolment.pending().length === 1)
  await until(() => /p2p nodes approve worker-1/.test(worker.log.text()))
  assert.match(restored.log.text(), /Node awaiting approval/)
  assert.equal(worker.identity.certificate().serial, old.serial, 'it keeps using its current certificate')
  assert.doesNotMatch(worker.log.text(), /CRITICAL/)
  const renewed = changed(worker.identity)
  worker.clock.advance(1_000)
  await restored.enrolment.approve('worker-1')
  await renewed
  assert.equal(restored.ca.holder('worker-1')?.key_fingerprint, worker.identity.certificate().keyFingerprint)
})

test('requires an admin to distinguish a node renewed after the backup from an impostor', async (t) => {
  const { before, dial, backUp, restore } = await setUpRestored(t, { plotJoinKey })
  const worker = createWorker(t, before, { dial, plotJoinKey })
  await worker.start()
  const recorded = worker.identity.certificate()
  backUp()
  const first = changed(worker.identity)
  worker.identity.renewNow()
  await first
  const restored = await restore()
  worker.identity.renewNow()
  await until(() => restored.enrolment.pending().length === 1)
  assert.equal(restored.enrolment.pending()[0]?.replaces, recorded.keyFingerprint)
  assert.match(worker.log.text(), /Node requires manual approval to join/)
  const renewed = changed(worker.identity)
  worker.clock.advance(1_000)
  await restored.enrolment.approve('worker-1')
  await renewed
  assert.ok(restored.ca.revocations.isRevoked(recorded.serial))
  assert.ok(!restored.ca.revocations.isRevoked(worker.identity.certificate().serial))
})

test('stops retrying and logs when rejected, but keeps its certificate until it expires', async (t) => {
  const { before, dial, restore } = await setUpRestored(t)
  const worker = createWorker(t, before, { dial, join: { token: await token(before) } })
  await worker.start()
  const old = worker.identity.certificate()
  const restored = await restore()
  worker.identity.renewNow()
  await until(() => restored.enrolment.pending().length === 1)
  await restored.enrolment.reject('worker-1')
  worker.clock.advance(1_000)
  await until(() => worker.log.text().includes('CRITICAL'))
  assert.match(worker.log.text(), /P2P_PKI_REJECTED/)
  assert.equal(worker.identity.certificate().serial, old.serial)
})

test('rejoins only its own cluster, even if another cluster has the same key file', async (t) => {
  const { before, dial, restore } = await setUpRestored(t, { plotJoinKey })
  const other = await setUp(t, { enrolment: { plotJoinKey }, clock: before.clock })
  let isRefused = false
  const worker = createWorker(t, before, {
    plotJoinKey,
    dial: (address, options) => (isRefused ? other.dial : dial)(address, options),
  })
  await worker.start()
  const restored = await restore()
  const request = restored.enrolment.request.bind(restored.enrolment)
  restored.enrolment.request = async (...asked) => {
    isRefused = true
    return request(...asked)
  }
  worker.identity.renewNow()
  await until(() => worker.log.text().includes('CRITICAL'))
  assert.match(worker.log.text(), /P2P_PKI_UNTRUSTED_COORDINATOR/)
  assert.equal(other.ca.holder('worker-1'), undefined)
})

test('moves to another cluster when given a token for that cluster', async (t) => {
  const before = await setUp(t)
  const after = await setUp(t)
  const worker = createWorker(t, before, { join: { token: await token(before) } })
  await worker.start()
  await worker.identity.stop()
  const lost = createWorker(t, after, { store: worker.store })
  await lost.start()
  lost.names.dnsNames = ['new-name.test']
  lost.identity.addressesChanged()
  await until(() => lost.log.text().includes('CRITICAL'))
  assert.match(lost.log.text(), /this node belongs to the cluster with CA/)
  await lost.identity.stop()
  const moved = createWorker(t, after, { store: worker.store, join: { token: await token(after) } })
  await moved.start()
  assert.equal(moved.identity.identity().cluster, after.ca.cluster)
})

test('reports a one-hour clock skew and its size, then joins once the clock is corrected', async (t) => {
  for (const [hours, said] of [
    [-1, /60\.0 minutes behind/],
    [24 * 400, /400\.0 days ahead/],
  ] as const) {
    const coordinator = await setUp(t, { enrolment: { plotJoinKey } })
    const clock = new ManualClock(coordinator.clock.wallMs() + hours * HOUR_MS)
    const worker = createWorker(t, coordinator, { plotJoinKey, clock })
    const started = worker.start()
    await until(() => worker.log.matching(/Failed to obtain certificate; retrying/).length === 1)
    const [line] = worker.log.matching(/Failed to obtain certificate; retrying/)
    assert.equal(line?.fields?.code, 'P2P_PKI_CLOCK_SKEW')
    assert.match(String(line?.fields?.reason), said)
    clock.setBy(-hours * HOUR_MS)
    await letPass(worker, 1)
    await started
  }
})

test('warns about a clock skew of a few minutes and still joins', async (t) => {
  const coordinator = await setUp(t, { enrolment: { plotJoinKey } })
  const clock = new ManualClock(coordinator.clock.wallMs() - 120_000)
  const worker = createWorker(t, coordinator, { plotJoinKey, clock })
  await worker.start()
  assert.equal(worker.log.matching(/2\.0 minutes behind/).length, 1)
})

test('ignores a stored identity for a different node ID', async (t) => {
  const coordinator = await setUp(t, { enrolment: { plotJoinKey } })
  const worker = createWorker(t, coordinator, { plotJoinKey })
  await worker.start()
  await worker.identity.stop()
  const renamed = createWorker(t, coordinator, { plotJoinKey, store: worker.store, nodeId: 'worker-2' })
  await renamed.start()
  assert.equal(renamed.identity.identity().nodeId, 'worker-2')
})

test('never logs keys, secrets or tokens on either side', async (t) => {
  const coordinator = await setUp(t, { enrolment: { plotJoinKey } })
  const joinToken = await token(coordinator)
  const worker = createWorker(t, coordinator, { join: { token: joinToken } })
  await worker.start()
  const text = worker.log.text() + coordinator.log.text()
  const keyLine = worker.identity.current().keyPem.split('\n')[1] as string
  for (const secret of [keyLine, joinToken.split('-')[2] as string, plotJoinKey.toString('hex')]) {
    assert.ok(!text.includes(secret))
  }
})

test("replaces the coordinator's own certificate when revoked and keeps it across a restart", async (t) => {
  const coordinator = await setUp(t)
  const revoked = coordinator.identity.certificate()
  assert.deepEqual(revoked.dnsNames, ['coordinator.test', 'localhost'])
  assert.deepEqual(revoked.ipAddresses, ['10.0.0.1', '127.0.0.1', '::1'])
  const replaced = changed(coordinator.identity)
  await coordinator.enrolment.revokeNode('coordinator-1')
  await replaced
  const { serial } = coordinator.identity.certificate()
  assert.ok(!coordinator.ca.revocations.isRevoked(serial))
  const again = await setUp(t, { store: coordinator.store })
  assert.equal(again.identity.certificate().serial, serial)
})

/** A dial function with which the given addresses refuse every request with these problem details. */
function refusing(coordinator: Coordinator, problems: Record<string, object>): EnrolmentDial {
  return async (address, options) => {
    const session = await coordinator.dial(address, options)
    const body = problems[address]
    return body ? { ...session, request: async () => ({ status: 403, body }) } : session
  }
}

test('joins through the leader that a standby names, past a former coordinator', async (t) => {
  const coordinator = await setUp(t)
  const code = 'P2P_HTTP_COORDINATOR_ONLY'
  const worker = createWorker(t, coordinator, {
    coordinatorAddresses: ['demoted:8001', 'standby:8001'],
    dial: refusing(coordinator, {
      'demoted:8001': { code },
      'standby:8001': { code, details: { leader: 'leader:8001' } },
    }),
    join: { token: await token(coordinator) },
  })
  await worker.start()
  assert.equal(worker.identity.identity().nodeId, 'worker-1')
})

test('keeps trying to join while the leader that a standby names refuses too', async (t) => {
  const coordinator = await setUp(t)
  const problems: Record<string, object> = {
    'coordinator:8001': { code: 'P2P_HTTP_COORDINATOR_ONLY', details: { leader: 'coordinator:8001' } },
  }
  const worker = createWorker(t, coordinator, {
    dial: refusing(coordinator, problems),
    join: { token: await token(coordinator) },
  })
  const started = worker.start()
  await until(() => worker.clock.waiting.some((ms) => ms < 1_000))
  delete problems['coordinator:8001']
  worker.clock.advance(1_000)
  await started
  assert.equal(worker.identity.identity().nodeId, 'worker-1')
})
