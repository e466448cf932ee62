import assert from 'node:assert/strict'
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { chmodSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { type AddressInfo, createServer, type Server } from 'node:net'
import { dirname, join } from 'node:path'
import { before, suite, test, type TestContext } from 'node:test'
import { parse } from 'yaml'
import type { DoctorFinding } from '../../../src/machines/client/doctor/finding.ts'
import { checkEnvironment, checkNodeVersion } from '../../../src/machines/client/doctor/machine-checks.ts'
import { checkService } from '../../../src/machines/client/doctor/service-checks.ts'
import { checkStart } from '../../../src/machines/client/doctor/start-checks.ts'
import type { StoreWrite } from '../../../src/base/store/control-store.ts'
import { silentLogger } from '../../../src/base/logging/log.ts'
import { loadConfig } from '../../../src/config/index.ts'
import { storeRole } from '../../../src/node/control/stored-role.ts'
import { readCertificate } from '../../../src/pki/index.ts'
import { systemClock, systemFiles as files, systemRandom as random } from '../../../src/platform/index.ts'
import { createPlot, Vault, generatePlot, type UnlockKey } from '../../../src/storage/index.ts'
import { startProvider } from '../access/support/stub-provider.ts'
import { type FakeUser, fakeUser } from '../cli/fake-context.ts'
import { problem, stubNode, type StubNode, type TestAuthority, testAuthority } from '../cli/stub-node.ts'

let authority: TestAuthority
before(async () => {
  authority = await testAuthority()
})

const isWindows = process.platform === 'win32'

function write(user: FakeUser, path: string, text: string, mode = 0o600): void {
  mkdirSync(dirname(join(user.folder, path)), { recursive: true })
  writeFileSync(join(user.folder, path), text)
  chmodSync(join(user.folder, path), mode)
}

/** Runs doctor on a configuration and returns the findings by check. */
async function findings(
  user: FakeUser,
  yaml?: string,
): Promise<{ code: number; of: (check: string) => DoctorFinding[] }> {
  if (yaml !== undefined) write(user, 'node.yaml', yaml)
  const { code, output } = await user.run(
    'doctor',
    '-o',
    'json',
    ...(yaml === undefined ? [] : ['--config', 'node.yaml']),
  )
  const all = JSON.parse(output) as DoctorFinding[]
  for (const finding of all) {
    assert.equal(finding.remedy === undefined, finding.result === 'ok' || finding.result === 'skipped', finding.detail)
  }
  return { code, of: (check) => all.filter((finding) => finding.check === check) }
}

const COORDINATOR = 'coordinator_mode: true\nbind_address: 127.0.0.1\nport: 0\n'

async function listen(t: TestContext, server: Server): Promise<number> {
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  t.after(() => server.close())
  return (server.address() as AddressInfo).port
}

/** A stub node whose clock differs from the user's by `skewMs`. */
async function node(t: TestContext, user: FakeUser, skewMs = 0): Promise<StubNode> {
  const stub = await stubNode(t, authority)
  const date = new Date(user.nowMs + skewMs).toUTCString()
  stub.answers['GET /health'] = { body: { status: 'healthy' }, headers: { date } }
  return stub
}

const VAULT = 'data/coordinator/vault'

/** Holds the lock of the coordinator's vault, as its running node does. */
async function lockVault(t: TestContext, user: FakeUser): Promise<void> {
  mkdirSync(dirname(join(user.folder, VAULT)), { recursive: true })
  const release = await files.lock(join(user.folder, `${VAULT}.lock`))
  t.after(() => release?.())
}

async function createTestVault(user: FakeUser, unlock: UnlockKey, more: StoreWrite[] = []): Promise<void> {
  const options = { path: join(user.folder, VAULT), unlock, createIfMissing: true }
  const vault = new Vault({ files, random, clock: systemClock, log: silentLogger }, options)
  await vault.start(new AbortController().signal)
  await vault.store.transact({
    operations: [{ type: 'put', key: 'certs/coordinator_cert.cer', value: Buffer.from(authority.ca) }, ...more],
  })
  await vault.stop()
}

suite('p2p doctor detects startup problems', () => {
  test('a corrupt vault, and a key file that is wrong, truncated or missing', async (t) => {
    const user = fakeUser(t)
    user.nowMs = readCertificate(authority.ca).notBeforeMs
    const plotPath = join(user.folder, 'dist/services/plot')
    const plot = await createPlot({ files, random }, { path: plotPath })
    await createTestVault(user, { kind: 'plot', secret: plot.password })
    const intact = await findings(user, COORDINATOR)
    assert.deepEqual(
      [intact.code, intact.of('Vault contents')[0]?.result, intact.of('Certificate')[0]?.result],
      [0, 'ok', 'ok'],
    )
    const fails = async (check: string, detail: RegExp): Promise<void> => {
      const { code, of } = await findings(user, COORDINATOR)
      assert.match(of(check)[0]?.detail ?? '', detail)
      assert.equal(code, 1)
    }
    const bytes = readFileSync(join(user.folder, VAULT))
    writeFileSync(join(user.folder, VAULT), bytes.fill(0, bytes.length - 200, bytes.length - 190))
    await fails('Vault contents', /P2P_STORAGE_DAMAGED/)
    writeFileSync(plotPath, generatePlot(random))
    await fails('Vault contents', /P2P_STORAGE_UNLOCK_FAILED/)
    writeFileSync(plotPath, 'short')
    await fails('Plot contents', /P2P_STORAGE_PLOT_INVALID/)
    await files.remove(plotPath)
    await fails('Vault contents', /P2P_STORAGE_PLOT_MISSING/)
    assert.equal(existsSync(plotPath), false)
  })

  test('a missing or wrong password', async (t) => {
    const user = fakeUser(t)
    await createTestVault(user, { kind: 'password', secret: 'the right password' })
    assert.equal((await findings(user, COORDINATOR)).of('Vault contents')[0]?.result, 'warning')
    user.environment['P2P_PASSWORD'] = 'the wrong password'
    assert.match((await findings(user, COORDINATOR)).of('Vault contents')[0]?.detail ?? '', /UNLOCK_FAILED/)
  })

  test('a vault that another process has open', async (t) => {
    const user = fakeUser(t)
    const server = createServer()
    const port = await listen(t, server)
    await once(server.close(), 'close')
    await lockVault(t, user)
    const { of } = await findings(user, COORDINATOR.replace('port: 0', `port: ${port}`))
    assert.equal(of('Vault lock')[0]?.result, 'problem')
  })

  test('a DNS port in use, unusable paths and a malformed join token', async (t) => {
    const user = fakeUser(t)
    const udp = createSocket('udp4').bind(0, '127.0.0.1')
    t.after(() => udp.close())
    await once(udp, 'listening')
    write(user, 'data/coordinator/audit', 'a file')
    write(user, 'dist', 'a file')
    const more = `dns_address: 127.0.0.1\ndns_port: ${udp.address().port}\nacme: {directory: "https://ca.test/d", ca_file: gone.pem}\n`
    const { of } = await findings(user, COORDINATOR + more)
    for (const check of ['DNS port', 'State directory', 'Plot', 'ACME'])
      assert.equal(of(check).at(-1)?.result, 'problem', check)
    user.environment['P2P_JOIN_TOKEN'] = 'P2P1-cut'
    const worker = await findings(user, 'port: 0\nchallenge_port: 0\ncoordinator_addresses: ["127.0.0.1:1"]\n')
    assert.equal(worker.of('Join token')[0]?.result, 'problem')
  })

  test('backup folders and a credentials file that are missing', async (t) => {
    const user = fakeUser(t)
    write(user, 'nas/earlier.vault', '')
    const backup = 'backup: {every: 1h, to: [nas, unmounted, node.yaml, "s3://vaults"], credentials_file: gone}\n'
    const { code, of } = await findings(user, COORDINATOR + backup)
    assert.deepEqual(
      of('Backup directory').map(({ result }) => result),
      ['ok', 'problem', 'problem'],
    )
    assert.equal(of('Backup credentials')[0]?.result, 'problem')
    assert.equal(code, 1)
  })

  test('a certificate that is expired, not valid yet, or for another node', () => {
    const config = loadConfig({ flags: { node_id: 'w1', coordinator_addresses: ['127.0.0.1:1'] } })
    const detail = (nodeId: string, nowMs: number): string => {
      const identity = { nodeId, role: 'worker', cluster: 'c1' } as const
      const certificate = { ...readCertificate(authority.ca), identity, notBeforeMs: 1_000, notAfterMs: 2_000 }
      const found = checkStart(config, { failures: [], isLocked: false, vault: 'intact', certificate }, nowMs).at(-1)
      return `${found?.result}: ${found?.detail}`
    }
    assert.match(detail('w1', 1_500), /^ok/)
    assert.match(detail('w1', 500), /^problem: not valid before/)
    assert.match(detail('w1', 2_500), /^problem: expired/)
    assert.match(detail('w2', 1_500), /^warning: issued to worker w2/)
  })

  test('no wrong certificate on a worker that was promoted to coordinator', async (t) => {
    const user = fakeUser(t)
    user.environment['P2P_PASSWORD'] = 'the right password'
    user.nowMs = readCertificate(authority.ca).notBeforeMs + 1_000
    const entries = { certificate: 'certs/coordinator_cert.cer', key: 'certs/key', trust: 'certs/trust' }
    await createTestVault(user, { kind: 'password', secret: 'the right password' }, [
      storeRole({ role: 'coordinator', entries }),
    ])
    const { of } = await findings(
      user,
      `node_id: w1\nport: 0\ncoordinator_addresses: ["127.0.0.1:1"]\nstate_directory: ${join(user.folder, dirname(VAULT))}\n`,
    )
    assert.match(of('Certificate')[0]?.detail ?? '', /renewed automatically/)
  })

  test('a failed or restarting unit, with its last log lines', () => {
    const manager = { name: 'systemd', logCommand: 'journalctl -u p2p', lastLogLines: () => ['Cannot start: why'] }
    for (const state of ['failed', 'activating', 'inactive']) {
      const { result, detail } = checkService(manager, {
        state,
        isRunning: false,
        isEnabled: true,
        configurationFile: '/n.yaml',
      })
      assert.equal(result, 'problem')
      assert.match(detail, new RegExp(`"${state}".*\nCannot start: why$`))
    }
    assert.equal(
      checkService(manager, { state: 'active', isRunning: true, isEnabled: true, configurationFile: '/n.yaml' }).result,
      'ok',
    )
  })
})

suite('p2p doctor', () => {
  test('exits with 0 and prints a report on a healthy machine', async (t) => {
    const user = fakeUser(t)
    const { code, output, stderr } = await user.run('doctor')
    assert.equal(code, 0)
    assert.match(output, /^ok +Node\.js +\d+/m)
    assert.match(stderr, /p2p doctor --config FILE/)
    assert.ok(Array.isArray(parse((await user.run('doctor', '-o', 'yaml')).output)))
  })

  test('finds no problems on a new coordinator', async (t) => {
    const { code, of } = await findings(fakeUser(t), COORDINATOR)
    assert.equal(code, 0)
    for (const check of ['Configuration', 'State directory', 'Disk space', 'Plot', 'Vault', 'Port']) {
      assert.deepEqual(
        of(check).map((finding) => finding.result),
        ['ok'],
        check,
      )
    }
    assert.equal(of('Challenge port').length, 0, 'only workers answer challenges')
  })

  test('reports every configuration error and still runs the other checks', async (t) => {
    const { code, of } = await findings(fakeUser(t), 'prot: 1\n')
    assert.equal(code, 1)
    assert.match(
      of('Configuration')[0]?.detail as string,
      /node\.yaml:1:1: unknown key "prot"[\s\S]*coordinator_addresses is missing/,
    )
    assert.equal(of('Node.js').length, 1)
  })

  test('reports an old Node.js and a misspelt variable', () => {
    assert.equal(checkNodeVersion('24.22.3').result, 'ok')
    assert.match(JSON.stringify(checkNodeVersion('26.10.0')), /warning.*security flaws.*p2p upgrade --nodejs 26/)
    assert.equal(checkNodeVersion('26.10.0', '26.15.1').result, 'ok')
    assert.equal(checkNodeVersion('26.15.1', '26.10.0').result, 'warning')
    assert.equal(checkNodeVersion('24.0.0').result, 'warning')
    assert.equal(checkNodeVersion('22.9.1').result, 'problem')
    assert.equal(checkEnvironment({ P2P_PASWORD: 'x', PATH: '' }, ['P2P_PASSWORD']).result, 'warning')
    assert.doesNotMatch(JSON.stringify(checkEnvironment({ P2P_PASWORD: 'secret' }, [])), /secret/)
  })

  test('reports a key file or vault that is empty or accessible to other users', { skip: isWindows }, async (t) => {
    const user = fakeUser(t)
    write(user, 'dist/services/plot', 'plot', 0o644)
    write(user, 'data/coordinator/vault', 'vault', 0o660)
    const open = await findings(user, COORDINATOR)
    assert.equal(open.code, 1)
    assert.match(open.of('Plot')[0]?.detail as string, /plot is accessible to other users \(mode 0644\)/)
    assert.match(open.of('Vault')[0]?.remedy as string, /^chmod 600 .*vault$/)
    write(user, 'dist/services/plot', '', 0o600)
    write(user, 'data/coordinator/vault', 'vault', 0o600)
    const empty = await findings(user, COORDINATOR)
    assert.equal(empty.of('Plot')[0]?.result, 'problem')
    assert.equal(empty.of('Vault')[0]?.result, 'ok')
  })

  test('warns about a vault without its key file and lists the recovery options', async (t) => {
    const user = fakeUser(t)
    write(user, 'data/coordinator/vault', 'vault')
    const [plot] = (await findings(user, COORDINATOR)).of('Plot')
    assert.equal(plot?.result, 'warning')
    assert.match(plot?.remedy as string, /backup.*--manual-password.*P2P_RECOVERY_KEY/)
  })

  test('reports a state directory that cannot be created', async (t) => {
    const user = fakeUser(t)
    write(user, 'data', 'a file where the folder should be')
    const [finding] = (await findings(user, COORDINATOR)).of('State directory')
    assert.equal(finding?.result, 'problem')
    assert.match(finding?.detail as string, /data is not a directory$/)
  })

  test('reports a port in use, unless this node is using it', async (t) => {
    const user = fakeUser(t)
    const stranger = await listen(
      t,
      createServer((socket) => socket.destroy()),
    )
    const taken = await findings(user, COORDINATOR.replace('port: 0', `port: ${stranger}`))
    assert.equal(taken.code, 1)
    assert.match(taken.of('Port')[0]?.detail as string, /another process is listening/)
    const { port } = await node(t, user)
    const other = await findings(user, COORDINATOR.replace('port: 0', `port: ${port}`))
    assert.match(other.of('Port')[0]?.detail as string, /another node is listening/)
    await lockVault(t, user)
    const running = await findings(user, COORDINATOR.replace('port: 0', `port: ${port}`))
    assert.match(running.of('Port')[0]?.detail as string, /a node is already running on 127\.0\.0\.1:\d+/)
    assert.equal(running.code, 0)
  })

  test('reports a bind address that belongs to another machine', async (t) => {
    const { of } = await findings(
      fakeUser(t),
      COORDINATOR.replace('127.0.0.1', '192.0.2.1').replace('port: 0', 'port: 8001'),
    )
    assert.match(of('Port')[0]?.detail as string, /192\.0\.2\.1 is not an address of this machine/)
  })

  test("checks the identity and clock of a worker's coordinator", async (t) => {
    const user = fakeUser(t)
    const worker = (port: number): string =>
      `bind_address: 127.0.0.1\nport: 0\nchallenge_port: 0\ncoordinator_addresses: ["127.0.0.1:${port}"]\n`
    const cases: [port: number, check: string, result: string, said: RegExp][] = [
      [(await node(t, user)).port, 'Clock', 'ok', /in sync/],
      [(await node(t, user, -30_000)).port, 'Clock', 'warning', /^30 s ahead of/],
      [(await node(t, user, 3_600_000)).port, 'Clock', 'problem', /^3600 s behind/],
      [(await stubNode(t, authority)).port, 'Coordinator', 'problem', /not a P2P Core node/],
      [
        await listen(
          t,
          createServer((socket) => socket.destroy()),
        ),
        'Coordinator',
        'problem',
        /is not responding/,
      ],
      [1, 'Coordinator', 'problem', /is not responding \(ECONNREFUSED\)/],
    ]
    for (const [port, check, result, said] of cases) {
      const { code, of } = await findings(user, worker(port))
      assert.equal(of(check)[0]?.result, result, String(said))
      assert.match(of(check)[0]?.detail as string, said)
      assert.equal(code, result === 'problem' ? 1 : 0)
    }
    const several = worker((await node(t, user)).port).replace('["', '["127.0.0.1:1", "')
    const { code, of } = await findings(user, several)
    assert.deepEqual([code, ...of('Coordinator').map(({ result }) => result)], [0, 'warning', 'ok'])
  })

  test('checks Redis without printing its password', async (t) => {
    const user = fakeUser(t)
    const speaker = (text: string): Promise<number> =>
      listen(
        t,
        createServer((socket) => socket.on('error', () => {}).once('data', () => socket.end(text))),
      )
    const cases: [port: number, result: string][] = [
      [await speaker('-NOAUTH Authentication required.\r\n'), 'problem'],
      [await speaker('HTTP/1.1 400 Bad Request\r\n'), 'problem'],
      [await speaker(''), 'problem'],
      [1, 'problem'],
    ]
    for (const [port, result] of cases) {
      const { of } = await findings(user, `${COORDINATOR}redis_url: redis://u:hunter2@127.0.0.1:${port}\n`)
      assert.equal(of('Redis')[0]?.result, result)
      assert.doesNotMatch(JSON.stringify(of('Redis')), /hunter2/)
    }
    assert.equal((await findings(user, COORDINATOR)).of('Redis')[0]?.result, 'skipped')
  })

  test('fetches the OpenID Connect discovery document', async (t) => {
    const user = fakeUser(t)
    await using provider = await startProvider(() => Date.now())
    writeFileSync(join(user.folder, 'id.pem'), provider.ca)
    const told = async (issuer: string) => {
      const oidc = `oidc: {issuer: "${issuer}", client_id: p2p, ca_file: id.pem, roles: {a: viewer}}\n`
      return (await findings(user, COORDINATOR + oidc)).of('OpenID Connect')[0]
    }
    assert.equal((await told(provider.issuer))?.result, 'ok')
    const wrong = await told(`${provider.issuer}/`)
    assert.deepEqual([wrong?.result, /its issuer is/.test(wrong?.detail ?? '')], ['problem', true], wrong?.detail)
    assert.deepEqual((await findings(user, COORDINATOR)).of('OpenID Connect'), [])
  })

  test("checks the login's trust, token and reachability", async (t) => {
    const user = fakeUser(t)
    const stub = await node(t, user)
    stub.answers['POST /auth/token'] = { body: { access_token: 'a', expires_in: 600, role: 'admin' } }
    stub.answers['GET /api/status'] = { body: {} }
    const credential = { url: stub.url, cluster: 'c1', ca_certificate: authority.ca, credential: 'x' }
    write(user, 'operator.json', JSON.stringify(credential))
    await user.run('login')
    const good = await findings(user)
    assert.match(good.of('TLS trust')[0]?.detail as string, /certificate from cluster c1/)
    assert.match(good.of('Login')[0]?.detail as string, /as admin; expires in 10 min/)

    stub.answers['GET /api/status'] = problem('P2P_AUTH_TOKEN_REVOKED', 401)
    assert.equal((await findings(user)).of('Login')[0]?.result, 'warning')

    const loginFile = join(user.home, '.config/p2p/login.json')
    const stranger = await stubNode(t, await testAuthority())
    writeFileSync(
      loginFile,
      readFileSync(loginFile, 'utf8').replace(`"url": "${stub.url}"`, `"url": "${stranger.url}"`),
    )
    const distrusted = await findings(user)
    assert.equal(distrusted.of('TLS trust')[0]?.result, 'problem')
    assert.equal(distrusted.code, 1)

    writeFileSync(loginFile, 'damaged')
    assert.equal((await findings(user)).of('Login')[0]?.result, 'problem')
  })

  test('lists services and the folders that cannot be run', async (t) => {
    const user = fakeUser(t)
    write(user, 'dist/services/inventory/main.ts', '')
    write(user, 'dist/services/billing/main.py', '')
    const [counted, passedOver, ...more] = (await findings(user, COORDINATOR)).of('Services')
    assert.match(counted?.detail as string, /: inventory$/)
    assert.match(passedOver?.detail as string, /billing will be skipped: main\.py is Python/)
    assert.deepEqual([passedOver?.result, more.length], ['warning', 0])
  })
})
