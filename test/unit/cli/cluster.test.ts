import assert from 'node:assert/strict'
import { mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { before, suite, test, type TestContext } from 'node:test'
import { parse } from 'yaml'
import { type FakeUser, fakeUser, NOW_MS } from './fake-context.ts'
import { problem, type StubAnswer, type StubNode, stubNode, type TestAuthority, testAuthority } from './stub-node.ts'

let authority: TestAuthority
before(async () => {
  authority = await testAuthority()
})

const CREDENTIAL = `P2PO1-${'x'.repeat(43)}`
const iso = (ms: number): string => new Date(ms).toISOString()

function writeOperatorFile(user: FakeUser, folder: string, more: object): string {
  mkdirSync(join(user.folder, folder), { recursive: true })
  const path = join(user.folder, folder, 'operator.json')
  writeFileSync(path, JSON.stringify({ cluster: 'c1', credential: CREDENTIAL, ...more }))
  return path
}

/** A stub coordinator that issues token-1, token-2 and so on, and a user in its working directory. */
async function cluster(t: TestContext): Promise<{ user: FakeUser; node: StubNode; credentialFile: string }> {
  const user = fakeUser(t)
  const node = await stubNode(t, authority)
  let tokens = 0
  node.answers['POST /auth/token'] = ({ body }) =>
    (body as { credential: string }).credential === CREDENTIAL
      ? { body: { access_token: `token-${++tokens}`, token_type: 'bearer', expires_in: 43_200, role: 'admin' } }
      : problem('P2P_AUTH_CREDENTIAL_INVALID', 401)
  node.answers['GET /api/nodes/pending'] = { body: { pending: [] } }
  const credentialFile = writeOperatorFile(user, 'data/coordinator', { url: node.url, ca_certificate: authority.ca })
  return { user, node, credentialFile }
}

/** A command that makes a single request, used to test how the CLI connects. */
const ASK = ['nodes', 'pending']

suite('p2p login', () => {
  test('finds the local credential, stores the login privately and prints a curl example', async (t) => {
    const { user, node } = await cluster(t)
    const { code, output, stderr } = await user.run('login')
    assert.equal(code, 0)
    assert.equal(output, '')
    assert.deepEqual(node.requests[0]?.body, { credential: CREDENTIAL, ttl_s: 43_200 })
    const folder = join(user.home, '.config/p2p')
    assert.ok(stderr.includes(`curl -K ${join(folder, 'curlrc')} ${node.url}/cluster/nodes`), stderr)
    assert.match(stderr, /as admin; the token expires in 12 h/)
    assert.equal(
      readFileSync(join(folder, 'curlrc'), 'utf8'),
      `cacert = "${join(folder, 'ca.pem')}"\nheader = "Authorization: Bearer token-1"\n`,
    )
    assert.equal(readFileSync(join(folder, 'ca.pem'), 'utf8'), authority.ca)
    for (const name of ['login.json', 'curlrc', 'ca.pem']) {
      assert.equal(statSync(join(folder, name)).mode & 0o777, 0o600, name)
    }
    assert.doesNotMatch(stderr + readFileSync(join(folder, 'login.json'), 'utf8'), new RegExp(CREDENTIAL))
  })

  test('--link prints a dashboard link and stores no login', async (t) => {
    const { user, node } = await cluster(t)
    node.answers['POST /auth/link'] = { body: { secret: 'once-only', expires_in: 600 } }
    const { code, output } = await user.run('login', '--link')
    assert.equal(code, 0)
    assert.equal(output, `${node.url}/dashboard#login=once-only\n`)
    assert.deepEqual(node.requests.at(-1)?.body, { credential: CREDENTIAL })
    assert.throws(() => statSync(join(user.home, '.config/p2p/login.json')))
  })

  test('--link rejects --name, because the link signs in as the operator', async (t) => {
    const { user } = await cluster(t)
    const { code, stderr } = await user.run('login', '--link', '--name', 'ada')
    assert.match(stderr, /--link.*cannot be used with.*--name/)
    assert.equal(code, 2)
  })

  test('honours XDG_CONFIG_HOME and keeps profiles separate', async (t) => {
    const { user, node } = await cluster(t)
    user.environment.XDG_CONFIG_HOME = join(user.folder, 'xdg')
    await user.run('login')
    await user.run('login', '--profile', 'two')
    assert.match(readFileSync(join(user.folder, 'xdg/p2p/curlrc'), 'utf8'), /token-1/)
    assert.match(readFileSync(join(user.folder, 'xdg/p2p/curlrc-two'), 'utf8'), /token-2/)
    await user.run(...ASK, '--profile', 'two')
    await user.run(...ASK)
    assert.deepEqual(
      node.requests.slice(-2).map((request) => request.authorization),
      ['Bearer token-2', 'Bearer token-1'],
    )
    assert.equal((await user.run(...ASK, '--profile', 'three')).code, 77)
    assert.equal((await user.run('login', '--profile', '../x')).code, 2)
  })

  test('uses the first of several coordinators of one cluster, and says so', async (t) => {
    const { user, credentialFile } = await cluster(t)
    writeOperatorFile(user, 'data/local/worker-1', { url: 'https://127.0.0.1:1', ca_certificate: authority.ca })
    const { code, stderr } = await user.run('login')
    assert.equal(code, 0)
    assert.ok(stderr.includes(`Using ${credentialFile}.`), stderr)
  })

  test('uses the only cluster that is running, and says so', async (t) => {
    const { user, credentialFile } = await cluster(t)
    writeOperatorFile(user, 'data/a', { url: 'https://127.0.0.1:1', ca_certificate: 'another' })
    const { code, stderr } = await user.run('login')
    assert.equal(code, 0, stderr)
    assert.ok(stderr.includes(`Using ${credentialFile}, because`), stderr)
  })

  test('reports a missing or ambiguous credential', async (t) => {
    const { user, credentialFile } = await cluster(t)
    const other = await testAuthority()
    const { url } = await stubNode(t, other)
    writeOperatorFile(user, 'data/local/coordinator-1', { url, ca_certificate: other.ca })
    const several = await user.run('login')
    assert.equal(several.code, 2)
    assert.match(several.stderr, /several coordinators.*coordinator\/operator\.json\n.*coordinator-1\/operator\.json/s)
    assert.equal((await user.run('login', '--credential-file', credentialFile)).code, 0)

    rmSync(join(user.folder, 'data'), { recursive: true })
    const none = await user.run('login')
    assert.equal(none.code, 77)
    assert.match(none.stderr, /--credential-file <state_directory>\/operator\.json/)
    assert.equal((await user.run('login', '--credential-file', 'none.json')).code, 77)
  })

  test('rejects a corrupt credential file without quoting it', async (t) => {
    const { user, credentialFile } = await cluster(t)
    for (const text of [
      `{"credential": "${CREDENTIAL}`,
      '[]',
      'null',
      '{"url":"nonsense","cluster":"","ca_certificate":"","credential":""}',
    ]) {
      writeFileSync(credentialFile, text)
      const { code, stderr } = await user.run('login')
      assert.equal(code, 77)
      assert.match(stderr, /the file is corrupt; restart the coordinator/)
      assert.doesNotMatch(stderr, /P2PO1/)
    }
  })

  test('exits with 77 and stores nothing when the coordinator rejects the credential', async (t) => {
    const { user } = await cluster(t)
    writeOperatorFile(user, 'data/coordinator', {
      url: (await cluster(t)).node.url,
      ca_certificate: authority.ca,
      credential: 'wrong',
    })
    const { code, stderr } = await user.run('login')
    assert.equal(code, 77)
    assert.match(stderr, /refused with P2P_AUTH_CREDENTIAL_INVALID\n\(P2P_AUTH_CREDENTIAL_INVALID\)/)
    assert.throws(() => statSync(join(user.home, '.config/p2p/login.json')))
  })

  test('accepts a URL that differs from the one in the credential file', async (t) => {
    const { user, node } = await cluster(t)
    writeOperatorFile(user, 'data/coordinator', { url: 'https://127.0.0.1:1', ca_certificate: authority.ca })
    assert.equal((await user.run('login', `127.0.0.1:${node.port}`)).code, 0)
    assert.equal((await user.run('login', 'http://127.0.0.1:1')).code, 2)
    assert.equal((await user.run('login', 'nonsense with spaces')).code, 2)
    user.nowMs += 24 * 3_600_000
    assert.equal((await user.run(...ASK)).code, 0, 'renewed at the URL that was logged in to')
  })
})

suite('a connection', () => {
  test('uses the local credential without storing a login', async (t) => {
    const { user, node } = await cluster(t)
    assert.equal((await user.run(...ASK)).code, 0)
    assert.equal(node.requests.at(-1)?.authorization, 'Bearer token-1')
    assert.throws(() => statSync(join(user.home, '.config/p2p')))
  })

  test('prefers --url, then P2P_URL, then the stored login', async (t) => {
    const { user, node } = await cluster(t)
    const second = await stubNode(t, authority)
    const third = await stubNode(t, authority)
    second.answers = node.answers
    third.answers = node.answers
    await user.run('login')
    user.environment.P2P_URL = second.url
    await user.run(...ASK)
    await user.run(...ASK, '--url', third.url)
    assert.deepEqual(
      [node, second, third].map(({ requests }) => requests.map(({ path }) => path)),
      [['/auth/token', '/auth/session'], ['/api/nodes/pending'], ['/api/nodes/pending']],
    )
    assert.equal((await user.run(...ASK, '--url', 'ftp://x')).code, 2)
  })

  test('renews an expired login automatically and updates its files', async (t) => {
    const { user, node } = await cluster(t)
    await user.run('login')
    user.nowMs += 12 * 3_600_000
    assert.equal((await user.run(...ASK)).code, 0)
    assert.equal(node.requests.at(-1)?.authorization, 'Bearer token-2')
    assert.match(readFileSync(join(user.home, '.config/p2p/curlrc'), 'utf8'), /token-2/)
  })

  test('renews a rejected token only once', async (t) => {
    const { user, node } = await cluster(t)
    await user.run('login')
    node.answers['GET /api/nodes/pending'] = ({ authorization }) =>
      authorization === 'Bearer token-1' ? problem('P2P_AUTH_TOKEN_REVOKED', 401) : { body: { pending: [] } }
    assert.equal((await user.run(...ASK)).code, 0)
    node.answers['GET /api/nodes/pending'] = problem('P2P_AUTH_TOKEN_REVOKED', 401)
    const { code } = await user.run(...ASK)
    assert.equal(code, 77)
    assert.equal(node.requests.filter(({ path }) => path === '/auth/token').length, 3)
  })

  test('explains how to sign in when an expired login cannot be renewed', async (t) => {
    const { user } = await cluster(t)
    await user.run('login')
    rmSync(join(user.folder, 'data'), { recursive: true })
    user.nowMs += 24 * 3_600_000
    const { code, stderr } = await user.run(...ASK)
    assert.equal(code, 77)
    assert.match(stderr, /has expired, and .*operator\.json cannot be read.*p2p login --credential-file/)
  })

  test('signs in again after the cluster is recreated in the same directory', async (t) => {
    const { user, node } = await cluster(t)
    await user.run('login')
    const fresh = await testAuthority()
    const other = await stubNode(t, fresh)
    other.answers = node.answers
    writeOperatorFile(user, 'data/coordinator', { url: other.url, ca_certificate: fresh.ca })
    assert.equal((await user.run(...ASK)).code, 0)
    assert.equal(other.requests.length, 2)
  })

  test('reports a corrupt login file by name', async (t) => {
    const { user } = await cluster(t)
    await user.run('login')
    writeFileSync(join(user.home, '.config/p2p/login.json'), '{')
    const { code, stderr } = await user.run(...ASK)
    assert.equal(code, 77)
    assert.match(stderr, /login\.json is corrupt\. Delete it and run "p2p login"/)
  })
})

suite('an untrusted or unreachable node', () => {
  test('exits with 75 and a readable reason when the connection is refused', async (t) => {
    const { user } = await cluster(t)
    await user.run('login')
    const { code, stderr } = await user.run(...ASK, '--url', 'https://127.0.0.1:1')
    assert.equal(code, 75)
    assert.match(stderr, /Cannot reach https:\/\/127\.0\.0\.1:1: connection refused \(is the node running\?\)/)
  })

  test('rejects a certificate from another cluster before sending the token', async (t) => {
    const { user } = await cluster(t)
    await user.run('login')
    const stranger = await stubNode(t, await testAuthority())
    const { code, stderr } = await user.run(...ASK, '--url', stranger.url)
    assert.equal(code, 77)
    assert.match(stderr, /presented a certificate from a different cluster/)
    assert.deepEqual(stranger.requests, [])
  })

  test('rejects a certificate for another hostname and lists its names', async (t) => {
    const { user } = await cluster(t)
    const named = await testAuthority([{ type: 'dns', value: 'coordinator.example' }])
    const node = await stubNode(t, named)
    writeOperatorFile(user, 'data/coordinator', { url: node.url, ca_certificate: named.ca })
    const { code, stderr } = await user.run('login')
    assert.equal(code, 77)
    assert.match(stderr, /not valid for that hostname\. Use one of its names: DNS:coordinator\.example/)
    assert.deepEqual(node.requests, [])
  })

  test("accepts only the cluster's coordinators at an address that their certificate does not name", async (t) => {
    const coordinator = 'spiffe://c1/node/coordinator/a'
    const stranger = await testAuthority()
    const cases = [
      { uri: coordinator, isAccepted: true },
      { uri: coordinator, ca: stranger.ca, isAccepted: false },
      { uri: 'spiffe://c1/node/worker/a', isAccepted: false },
      { uri: 'spiffe://c1/gateway/a', isAccepted: false },
      { dns: `a, URI:${coordinator}, b`, isAccepted: false },
    ]
    for (const { uri, dns, ca, isAccepted } of cases) {
      const { user, node: direct } = await cluster(t)
      const named = await testAuthority([uri ? { type: 'url', value: uri } : { type: 'dns', value: dns ?? '' }])
      const node = await stubNode(t, named)
      node.answers = direct.answers
      writeOperatorFile(user, 'data/coordinator', { url: node.url, ca_certificate: ca ?? named.ca })
      const { code, stderr } = await user.run('login')
      assert.deepEqual([code, node.requests.length > 0], [isAccepted ? 0 : 77, isAccepted], stderr)
    }
  })

  test('suggests checking the clock when the certificate has expired', async (t) => {
    const { user } = await cluster(t)
    const expired = await testAuthority([{ type: 'ip', value: '127.0.0.1' }], new Date(Date.now() - 60_000))
    const node = await stubNode(t, expired)
    writeOperatorFile(user, 'data/coordinator', { url: node.url, ca_certificate: expired.ca })
    const { stderr } = await user.run('login')
    assert.match(stderr, /not yet valid\. Check the clocks[\s\S]*P2P_PKI_CLOCK_SKEW/)
  })

  test('reports a non-JSON response as not coming from a node', async (t) => {
    const { user, node } = await cluster(t)
    node.answers['GET /api/nodes/pending'] = { body: '<html>', headers: { 'content-type': 'text/html' } }
    const { code, stderr } = await user.run(...ASK)
    assert.equal(code, 75)
    assert.match(stderr, /does not appear to be a P2P Core node \(status 200, text\/html\)/)
  })

  test('maps problem details to a message and exit code, using the status for unknown codes', async (t) => {
    const { user, node } = await cluster(t)
    const answers: [answer: ReturnType<typeof problem>, code: number, said: RegExp][] = [
      [problem('P2P_RPC_ACCESS_DENIED', 403), 77, /refused with P2P_RPC_ACCESS_DENIED/],
      [problem('P2P_RPC_RATE_LIMITED', 429), 75, /P2P_RPC_RATE_LIMITED/],
      [problem('P2P_NEWER_THAN_US', 429), 75, /\(P2P_RPC_RATE_LIMITED\)/],
      [problem('P2P_NEWER_THAN_US', 500), 1, /\(P2P_RPC_INTERNAL\)/],
      [{ status: 400, body: {} }, 1, /GET \/api\/nodes\/pending was refused with status 400/],
      [
        problem('P2P_HTTP_BODY_INVALID', 400, { issues: [{ path: 'body/uses', message: 'too big' }] }),
        1,
        /\n {2}body\/uses: too big/,
      ],
    ]
    for (const [answer, expected, said] of answers) {
      node.answers['GET /api/nodes/pending'] = answer
      const { code, output, stderr } = await user.run(...ASK)
      assert.equal(code, expected)
      assert.equal(output, '')
      assert.match(stderr, said)
    }
  })
})

suite('a rate-limited request', () => {
  const tooOften = (afterS: number): StubAnswer =>
    problem('P2P_RPC_RATE_LIMITED', 429, { details: { retry_after_s: afterS } })

  test('is retried after the specified delay, including during sign-in', async (t) => {
    const { user, node } = await cluster(t)
    const token = { body: { access_token: 't', expires_in: 43_200, role: 'admin' } }
    const signingIn = [tooOften(2), token]
    const listing = [tooOften(1), tooOften(3), { body: { pending: [] } }]
    node.answers['POST /auth/token'] = () => signingIn.shift() as StubAnswer
    node.answers['GET /api/nodes/pending'] = () => listing.shift() as StubAnswer
    const beganMs = user.nowMs
    assert.equal((await user.run(...ASK)).code, 0)
    assert.equal(user.nowMs - beganMs, 6_000)
  })

  test('fails if the delay is too long', async (t) => {
    const { user, node } = await cluster(t)
    node.answers['GET /api/nodes/pending'] = tooOften(20)
    const beganMs = user.nowMs
    assert.equal((await user.run(...ASK)).code, 75)
    assert.equal(user.nowMs - beganMs, 20_000)
  })
})

const NODES = {
  nodes: [
    {
      node_id: 'coordinator-1',
      role: 'coordinator',
      status: 'alive',
      address: '::1',
      port: 8001,
      addresses: ['::1'],
      services: { system: { version: '3.0.0', status: 'healthy', description: 'This machine', methods: ['ping'] } },
      last_seen: iso(NOW_MS),
      metadata: { started_at: iso(NOW_MS - 7_200_000), version: '3.0.0' },
    },
    {
      node_id: 'worker-1',
      role: 'worker',
      status: 'dead',
      drain: 'drained',
      address: '10.0.0.2',
      port: 8002,
      addresses: [],
      services: { system: { version: '3.0.0', status: 'failing', description: '', methods: [] } },
      last_seen: iso(NOW_MS - 180_000),
      metadata: { started_at: iso(NOW_MS - 90_000_000), version: '3.0.0' },
    },
  ],
}

suite('p2p nodes', () => {
  test('prints a table by default and raw data on request', async (t) => {
    const { user, node } = await cluster(t)
    node.answers['GET /cluster/nodes'] = { body: NODES }
    const { output, stderr } = await user.run('nodes')
    const lines = output.split('\n')
    assert.match(lines[0] as string, /^NODE +ROLE +STATUS +LAST SEEN +ADDRESS +STARTED +VERSION +SERVICES$/)
    assert.match(lines[1] as string, /^coordinator-1 +coordinator +alive +now +\[::1\]:8001 +2 h ago +3\.0\.0 +-$/)
    assert.match(lines[2] as string, /^worker-1 +worker +dead, drained +3 min ago +10\.0\.0\.2:8002 +1 d ago/)
    assert.equal(stderr, '')
    assert.deepEqual(JSON.parse((await user.run('nodes', '-o', 'json')).output), NODES.nodes)
    assert.deepEqual(parse((await user.run('nodes', '-o', 'yaml')).output), NODES.nodes)
  })

  test('shows the ATTENTION column only when a node has a problem', async (t) => {
    const { user, node } = await cluster(t)
    const [first, ...others] = NODES.nodes
    const ill = { ...first, attention: ['The clock of coordinator-1 is 40 days ahead'] }
    node.answers['GET /cluster/nodes'] = { body: { nodes: [ill, ...others] } }
    const [header = '', line = ''] = (await user.run('nodes')).output.split('\n')
    assert.match(header, /LAST SEEN +ATTENTION +ADDRESS/)
    assert.match(line, /alive +now +The clock of coordinator-1 is 40 days ahead +\[::1\]:8001/)
  })

  test('prints a message for an empty table and an empty array for JSON', async (t) => {
    const { user } = await cluster(t)
    assert.deepEqual(await user.run('nodes', 'pending'), {
      code: 0,
      output: '',
      stderr: 'No nodes are waiting for approval\n',
    })
    assert.equal((await user.run('nodes', 'pending', '-o', 'json')).output, '[]\n')
  })

  const FINGERPRINT = '5f3a0c91d2e4b768'.repeat(4)
  const WAITING = {
    request_id: 'r1',
    node_id: 'worker-3',
    role: 'worker',
    fingerprint: FINGERPRINT,
    remote_address: '10.0.0.3',
    ip_addresses: [],
    dns_names: [],
    requested_at_ms: NOW_MS - 5_000,
  }

  async function approver(
    t: TestContext,
    pending: object[] = [WAITING],
  ): Promise<{ user: FakeUser; node: StubNode; approvals: () => unknown[] }> {
    const { user, node } = await cluster(t)
    node.answers['GET /api/nodes/pending'] = { body: { pending } }
    node.answers['POST /api/nodes/r1/approve'] = { body: WAITING }
    const approvals = (): unknown[] =>
      node.requests.filter(({ path }) => path.endsWith('/approve')).map(({ body }) => body)
    return { user, node, approvals }
  }

  test('pending shows the full fingerprint', async (t) => {
    const { user } = await approver(t)
    assert.match(
      (await user.run('nodes', 'pending')).output,
      new RegExp(`^worker-3 +worker +10\\.0\\.0\\.3 +5 s ago +${FINGERPRINT}$`, 'm'),
    )
  })

  test('approve sends the fingerprint that was specified, in any format, or confirmed', async (t) => {
    const { user, approvals } = await approver(t)
    for (const given of [FINGERPRINT, FINGERPRINT.slice(0, 16), '5F:3A:0C:91:D2:E4:B7:68', '5f3a 0c91 d2e4 b768']) {
      assert.equal((await user.run('nodes', 'approve', 'worker-3', '--fingerprint', given)).code, 0, given)
    }
    user.typed = ['y\n']
    const seen = await user.run('nodes', 'approve', 'worker-3')
    assert.match(
      seen.stderr,
      new RegExp(
        `worker-3 \\(worker\\) is requesting to join from 10\\.0\\.0\\.3[\\s\\S]*${FINGERPRINT}[\\s\\S]*Approved`,
      ),
    )
    assert.deepEqual(
      approvals(),
      Array.from({ length: 5 }, () => ({ fingerprint: FINGERPRINT })),
    )
  })

  test('approve fails on a wrong key, a short fingerprint, an unknown name, a "no" or no terminal', async (t) => {
    const { user, approvals } = await approver(t)
    const cases: [argv: string[], typed: string[], said: RegExp][] = [
      [
        ['worker-3', '--fingerprint', 'a'.repeat(16)],
        [],
        /Fingerprint mismatch: .* has key 5f3a.*Nothing was approved/,
      ],
      [['worker-3', '--fingerprint', '5f3a'], [], /must be 16 to 64 hexadecimal digits/],
      [['worker-3', '--fingerprint', 'not hex at all!!'], [], /must be 16 to 64/],
      [['worker-9'], [], /No pending node matches worker-9/],
      [['worker-3'], ['n\n'], /Aborted/],
      [['worker-3'], ['\n'], /Aborted/],
      [['worker-3'], [], /Cannot prompt without a terminal; use --fingerprint HEX/],
    ]
    for (const [argv, typed, said] of cases) {
      user.typed = typed
      const { code, stderr } = await user.run('nodes', 'approve', ...argv)
      assert.equal(code, 2)
      assert.match(stderr, said)
    }
    assert.deepEqual(approvals(), [])
  })

  test('requires a fingerprint to choose between two requests with the same name', async (t) => {
    const other = { ...WAITING, request_id: 'r2', fingerprint: 'b'.repeat(64) }
    const { user, approvals } = await approver(t, [WAITING, other])
    assert.match(
      (await user.run('nodes', 'approve', 'worker-3')).stderr,
      /Several pending requests match worker-3\. Select one with --fingerprint/,
    )
    assert.equal((await user.run('nodes', 'approve', 'worker-3', '--fingerprint', FINGERPRINT)).code, 0)
    assert.equal(approvals().length, 1)
  })

  test('reject and revoke report their result, and revoke prompts first', async (t) => {
    const { user, node } = await approver(t)
    node.answers['POST /api/nodes/worker%203/reject'] = { body: WAITING }
    node.answers['DELETE /api/nodes/worker-1/certificates'] = { body: { revoked: [{}, {}] } }
    assert.match((await user.run('nodes', 'reject', 'worker 3')).stderr, /Rejected: worker-3, key 5f3a/)
    assert.equal((await user.run('nodes', 'revoke', 'worker-1')).code, 2)
    const { stderr } = await user.run('nodes', 'revoke', 'worker-1', '--yes')
    assert.match(stderr, /^Revoked 2 certificates of worker-1\n.*keep running on worker-1 until you stop P2P Core/)
  })

  test('remove prompts first and explains how the node can return', async (t) => {
    const { user, node } = await approver(t)
    node.answers['DELETE /api/nodes/worker-1'] = { body: { revoked: [] } }
    assert.equal((await user.run('nodes', 'remove', 'worker-1')).code, 2)
    assert.match(
      (await user.run('nodes', 'remove', 'worker-1', '--yes')).stderr,
      /^Removed: worker-1\. .* must rejoin the cluster\n$/,
    )
  })

  test('remove names the unused data that is lost with the node', async (t) => {
    const { user, node } = await approver(t)
    const copy = { id: 'worker-1-00000001', service: 'shop-web', node_id: 'worker-1', written: ['db.json'] }
    const copies = [copy, { ...copy, service: 'wiki', expires_ms: NOW_MS }, { ...copy, service: 'blog', node_id: 'b' }]
    node.answers['GET /api/data'] = { body: { copies, silent_nodes: [] } }
    assert.match(
      (await user.run('nodes', 'remove', 'worker-1')).stderr,
      /unused data of shop-web \(db\.json\), which may be the only copy/,
    )

    node.answers['GET /api/data'] = { body: { copies: [], silent_nodes: [{ node_id: 'worker-1', reason: 'Offline' }] } }
    assert.match((await user.run('nodes', 'remove', 'worker-1')).stderr, /set aside on worker-1 is lost.*Offline/)
  })

  test('ban prompts first, requires a full fingerprint, and can be listed and lifted', async (t) => {
    const { user, node } = await approver(t)
    const ban = { node_id: 'worker-1', key_fingerprints: [FINGERPRINT], reason: 'sold', banned_at_ms: NOW_MS - 60_000 }
    node.answers['POST /api/nodes/worker-1/ban'] = { body: ban }
    node.answers['DELETE /api/nodes/worker-1/ban'] = { body: ban }
    node.answers['GET /api/nodes/banned'] = { body: { banned: [ban] } }
    assert.equal((await user.run('nodes', 'ban', 'worker-1')).code, 2)
    const part = await user.run('nodes', 'ban', 'worker-1', '--yes', '--fingerprint', FINGERPRINT.slice(0, 16))
    assert.match(part.stderr, /the full key fingerprint/)
    const done = await user.run('nodes', 'ban', 'worker-1', '--yes', '--reason', 'sold', '--fingerprint', FINGERPRINT)
    assert.match(done.stderr, /^Banned: worker-1, with 1 key\n.*keep running on worker-1/)
    assert.match((await user.run('nodes', 'banned')).output, /^worker-1 +1 min ago +1 +sold$/m)
    assert.match((await user.run('nodes', 'unban', 'worker-1')).stderr, /Unbanned: worker-1/)
  })
})

suite('p2p services and p2p call', () => {
  const SYSTEM = {
    status: 'running',
    health: 'healthy',
    info: {
      name: 'system',
      version: '3.0.0',
      description: 'This machine',
      metadata: { builtin: true, started_at: iso(NOW_MS - 60_000), failure: null },
    },
    methods: ['system/kill'],
    method_details: [
      {
        name: 'kill',
        description: 'Ends a process',
        params: {
          type: 'object',
          properties: { pid: { type: 'integer' }, force: { type: 'boolean' } },
          required: ['pid'],
          additionalProperties: false,
        },
        result: null,
        required_role: 'admin',
        timeout_ms: 30_000,
        cache_ttl_ms: 0,
      },
    ],
  }

  async function caller(t: TestContext): Promise<{ user: FakeUser; node: StubNode; calls: () => unknown[] }> {
    const { user, node } = await cluster(t)
    node.answers['GET /services/system'] = { body: SYSTEM }
    node.answers['GET /cluster/nodes'] = { body: NODES }
    node.answers['POST /rpc'] = { body: { jsonrpc: '2.0', id: 1, result: { done: true } } }
    const calls = (): unknown[] => node.requests.filter(({ path }) => path.startsWith('/rpc')).map(({ body }) => body)
    return { user, node, calls }
  }

  test('services lists the services of all nodes, and NAME shows the methods', async (t) => {
    const { user } = await caller(t)
    const { output } = await user.run('services', '--all')
    assert.match(output, /^system +degraded +1\/2 +3\.0\.0 +0 +coordinator-1, worker-1 +This machine$/m)
    const one = await user.run('services', 'system')
    assert.match(one.output, /^worker-1 +3\.0\.0 +lost /m)
    assert.match(one.output, /^system\/kill +admin +- +Ends a process$/m)
  })

  test('lists hide built-in services unless they are failing or --all is given', async (t) => {
    const { user, node } = await caller(t)
    const healthy = { version: '1.0.0', status: 'healthy', description: '', methods: [] }
    const services = { system: healthy, shop: healthy, gateway: { ...healthy, status: 'failing' } }
    node.answers['GET /cluster/nodes'] = { body: { nodes: [{ ...NODES.nodes[0], services }] } }
    const listed = async (...flags: string[]) => (await user.run('services', ...flags)).output.match(/^[a-z]+/gm)
    assert.deepEqual(await listed(), ['gateway', 'shop'])
    assert.deepEqual(await listed('--all'), ['gateway', 'shop', 'system'])
    assert.match((await user.run('nodes')).output, / {2}shop, gateway \(failing\)$/m)
    assert.match((await user.run('nodes', '--all')).output, / {2}system, shop, gateway \(failing\)$/m)
    for (const format of ['json', 'yaml']) {
      const rows = parse((await user.run('services', '-o', format)).output) as { service: string }[]
      assert.deepEqual(
        rows.map(({ service }) => service),
        ['gateway', 'shop', 'system'],
      )
    }
  })

  test('services suggests --all when only built-in services are running', async (t) => {
    const { user } = await caller(t)
    assert.deepEqual(await user.run('services'), {
      code: 0,
      output: '',
      stderr: 'Only built-in services are running. List them with --all\n',
    })
  })

  test('lists a service that ran only on a dead node as lost', async (t) => {
    const { user, node } = await caller(t)
    const services = { mail: { version: '1.0.0', status: 'healthy', description: '', methods: [] } }
    node.answers['GET /cluster/nodes'] = { body: { nodes: [{ node_id: 'worker-1', status: 'dead', services }] } }
    assert.match((await user.run('services')).output, /^mail +lost +0\/1 /m)
  })

  test('looks up a service on the node that runs it', async (t) => {
    const { user, node } = await caller(t)
    const worker = await stubNode(t, authority)
    worker.answers['GET /services/inventory'] = { body: { ...SYSTEM, info: { ...SYSTEM.info, name: 'inventory' } } }
    node.answers['GET /services/inventory'] = problem('P2P_SERVICE_NOT_FOUND', 404)
    const inventory = { version: '1', status: 'healthy', description: '', methods: [] }
    const owner = {
      ...NODES.nodes[0],
      node_id: 'worker-2',
      address: '127.0.0.1',
      port: worker.port,
      services: { inventory },
    }
    node.answers['GET /cluster/nodes'] = { body: { nodes: [...NODES.nodes, owner] } }
    assert.equal((await user.run('services', 'inventory')).code, 0)
    assert.equal((await user.run('call', 'inventory/kill', '--help', '--node', 'worker-2')).code, 0)
    assert.equal(worker.requests.length, 2)
    assert.equal(worker.requests[0]?.authorization, 'Bearer token-1')
    node.answers['GET /cluster/nodes'] = { body: { nodes: [...NODES.nodes, { ...owner, address: '', port: 0 }] } }
    node.answers['POST /rpc'] = { body: { jsonrpc: '2.0', id: 1, result: { method_details: SYSTEM.method_details } } }
    const through = await user.run('call', 'inventory/kill', '--help')
    assert.equal(through.code, 0, through.stderr)
    assert.match(through.output, /inventory\/kill/)
    assert.match((await user.run('services', 'inventory')).output, /^Status +healthy$/m)
    assert.equal(worker.requests.length, 2, 'without an address it is asked through the node')
    node.answers['GET /services/inventroy'] = problem('P2P_SERVICE_NOT_FOUND', 404)
    const wrong = await user.run('services', 'inventroy')
    assert.equal(wrong.code, 2)
    assert.match(wrong.stderr, /Service "inventroy" not found; did you mean inventory\?/)
  })

  test('describes a partly stopped service using a node that runs it', async (t) => {
    const { user, node } = await caller(t)
    const worker = await stubNode(t, authority)
    const info = { ...SYSTEM.info, name: 'inventory' }
    worker.answers['GET /services/inventory'] = { body: { ...SYSTEM, info } }
    node.answers['GET /services/inventory'] = { body: { ...SYSTEM, info, status: 'stopped', method_details: [] } }
    const inventory = { version: '1', description: '', methods: [] }
    const ownerOf = (nodeId: string, port: number, status: string) => ({
      ...NODES.nodes[0],
      node_id: nodeId,
      address: '127.0.0.1',
      port,
      services: { inventory: { ...inventory, status } },
    })
    const running = ownerOf('worker-3', worker.port, 'healthy')
    node.answers['GET /cluster/nodes'] = { body: { nodes: [ownerOf('worker-2', 1, 'stopped'), running] } }
    const { code, stderr } = await user.run('call', 'inventory/kill', '--param', 'pid=5')
    assert.equal(code, 0, stderr)
    assert.equal(worker.requests.length, 1)
    node.answers['GET /cluster/nodes'] = { body: { nodes: [ownerOf('worker-2', 1, 'stopped')] } }
    assert.match((await user.run('services', 'inventory')).output, /^Status +stopped/m, 'it runs nowhere')
  })

  test('call sends JSON-RPC with typed parameters to the target, and prints the result', async (t) => {
    const { user, node, calls } = await caller(t)
    const { code, output } = await user.run(
      'call',
      'system/kill',
      '--param',
      'pid=5',
      '--param',
      'force=true',
      '--node',
      'worker-1',
      '--timeout',
      '10s',
    )
    assert.equal(code, 0)
    assert.deepEqual(JSON.parse(output), { done: true })
    assert.deepEqual(calls(), [{ jsonrpc: '2.0', id: 1, method: 'system/kill', params: { pid: 5, force: true } }])
    const request = node.requests.at(-1)
    assert.equal(request?.path, '/rpc?node=worker-1')
    assert.equal(request?.headers['x-p2p-timeout-ms'], '10000')
  })

  test('passes --params through unchanged without a schema lookup', async (t) => {
    const { user, node, calls } = await caller(t)
    await user.run('call', 'system/kill')
    assert.equal((await user.run('call', 'system/kill', '--params', '[1, "2"]', '-o', 'yaml')).output, 'done: true\n')
    assert.deepEqual(calls(), [
      { jsonrpc: '2.0', id: 1, method: 'system/kill' },
      { jsonrpc: '2.0', id: 1, method: 'system/kill', params: [1, '2'] },
    ])
    assert.ok(!node.requests.some(({ path }) => path.startsWith('/services')))
  })

  test('parameters may follow the method without a flag', async (t) => {
    const { user, calls } = await caller(t)
    await user.run('call', 'system/kill', 'pid=5', 'force=true')
    await user.run('call', 'system/kill', '{"pid": 6}')
    assert.deepEqual(calls(), [
      { jsonrpc: '2.0', id: 1, method: 'system/kill', params: { pid: 5, force: true } },
      { jsonrpc: '2.0', id: 1, method: 'system/kill', params: { pid: 6 } },
    ])
  })

  test('call SERVICE/METHOD --help shows its parameters', async (t) => {
    const { user, calls } = await caller(t)
    const { code, output } = await user.run('call', 'system/kill', '--help')
    assert.equal(code, 0)
    assert.match(output, /^p2p call system\/kill --param pid=… \[--param force=…\]$/m)
    assert.match(output, /^pid +integer +required/m)
    assert.deepEqual(calls(), [])
  })

  test('validates arguments before making the call', async (t) => {
    const { user, calls } = await caller(t)
    const cases: [argv: string[], said: RegExp][] = [
      [['system'], /Invalid method "system": expected SERVICE\/METHOD/],
      [['system/kill/now'], /Invalid method/],
      [['system/kil', '--param', 'pid=1'], /has no method "kil"; did you mean kill\?/],
      [['system/kill', '--param', 'pdi=1'], /no parameter "pdi"; did you mean pid\?/],
      [['system/kill', '--param', 'pid=one'], /expected integer, not "one"/],
      [['system/kill', '--param', 'force=true'], /requires pid/],
      [['system/kill', '--params', '{'], /--params is not valid JSON/],
      [['system/kill', '--params', '5'], /must be a JSON object or array/],
      [['system/kill', '--params', '{}', '--param', 'pid=1'], /cannot be used together/],
      [['system/kill', '5'], /parameter "5": expected name=value/],
      [['system/kill', '--timeout', 'soon'], /--timeout "soon": expected a duration/],
      [['system/kill', '--timeout', '11m'], /from 1s to 10m/],
    ]
    for (const [argv, said] of cases) {
      const { code, output, stderr } = await user.run('call', ...argv)
      assert.equal(code, 2, argv.join(' '))
      assert.equal(output, '')
      assert.match(stderr, said)
    }
    assert.deepEqual(calls(), [])
  })

  const stream = (...lines: object[]): StubAnswer => ({
    body: lines.map((line) => `${JSON.stringify({ jsonrpc: '2.0', ...line, id: 1 })}\n`).join(''),
    headers: { 'content-type': 'application/x-ndjson' },
  })

  test('prints each streamed item as a JSON line or YAML document', async (t) => {
    const { user, node } = await caller(t)
    node.answers['POST /rpc'] = stream({ item: { n: 1 } }, { item: 'zwei\nLinien' }, { item: null }, { result: null })
    const { code, output } = await user.run('call', 'system/kill')
    assert.deepEqual([code, output], [0, '{"n":1}\n"zwei\\nLinien"\nnull\n'])
    assert.match(String(node.requests.at(-1)?.headers.accept), /^application\/x-ndjson, application\/json/)
    node.answers['POST /rpc'] = stream({ item: { n: 1 } }, { item: { n: 2 } }, { result: null })
    assert.equal((await user.run('call', 'system/kill', '-o', 'yaml')).output, '---\nn: 1\n---\nn: 2\n')
    node.answers['POST /rpc'] = stream({ result: null })
    assert.deepEqual(await user.run('call', 'system/kill'), { code: 0, output: '', stderr: '' })
  })

  test('writes binary results unchanged and rejects other results', async (t) => {
    const { user, node } = await caller(t)
    node.answers['POST /rpc'] = stream({ item: 'JVBE' }, { item: 'Rg==' }, { result: null })
    assert.equal((await user.run('call', 'system/kill', '--bytes')).output, '%PDF')
    node.answers['POST /rpc'] = stream({ item: { n: 1 } }, { result: null })
    const { code, stderr } = await user.run('call', 'system/kill', '--bytes')
    assert.equal(code, 2)
    assert.match(stderr, /did not return binary data/)
  })

  test('keeps partial output, reports the error and does not retry when a stream fails', async (t) => {
    const { user, node, calls } = await caller(t)
    const error = { code: -32031, message: 'the disk is gone', data: { code: 'P2P_RPC_AUTHENTICATION_REQUIRED' } }
    node.answers['POST /rpc'] = stream({ item: 1 }, { error })
    const failed = await user.run('call', 'system/kill')
    assert.deepEqual([failed.code, failed.output], [77, '1\n'])
    assert.match(failed.stderr, /the disk is gone/)
    assert.equal(calls().length, 1)
    for (const body of ['{"item":1}\n', '{"item":1}\n{"ite']) {
      node.answers['POST /rpc'] = { body, headers: { 'content-type': 'application/x-ndjson' } }
      const broken = await user.run('call', 'system/kill')
      assert.deepEqual([broken.code, broken.output], [75, '1\n'])
      assert.match(broken.stderr, /was cut off|was truncated/)
    }
  })

  test("exits with the exit code of the call's error", async (t) => {
    const { user, node } = await caller(t)
    const cases: [error: unknown, code: number, said: RegExp][] = [
      [
        { code: -32602, message: 'Invalid params: pid', data: { code: 'P2P_RPC_INVALID_PARAMS' } },
        2,
        /Invalid params: pid/,
      ],
      [{ code: -32033, message: 'too late', data: { code: 'P2P_RPC_DEADLINE_EXCEEDED' } }, 75, /too late/],
      [{ code: -32030, message: 'no', data: { code: 'P2P_RPC_ACCESS_DENIED' } }, 77, /P2P_RPC_ACCESS_DENIED/],
      [{ code: -1, message: 'own', data: { code: 'NOT_OURS' } }, 1, /own/],
      ['text', 1, /without an error message/],
    ]
    for (const [error, expected, said] of cases) {
      node.answers['POST /rpc'] = { body: { jsonrpc: '2.0', id: 1, error } }
      const { code, output, stderr } = await user.run('call', 'system/kill')
      assert.equal(code, expected)
      assert.equal(output, '')
      assert.match(stderr, said)
    }
  })

  test('prints a null result', async (t) => {
    const { user, node } = await caller(t)
    node.answers['POST /rpc'] = { body: { jsonrpc: '2.0', id: 1, result: null } }
    assert.deepEqual(await user.run('call', 'system/kill'), { code: 0, output: 'null\n', stderr: '' })
  })
})

suite('p2p token, ca, status and logout', () => {
  const FACTS = {
    token_id: 'k1',
    role: 'worker',
    uses_left: 50,
    expires_at_ms: NOW_MS + 86_400_000,
    created_at_ms: NOW_MS,
  }

  test('token create prints only the token to stdout, and the join command to stderr', async (t) => {
    const { user, node } = await cluster(t)
    node.answers['POST /api/tokens'] = { status: 201, body: { token: 'P2P1-f-s', facts: FACTS } }
    const { output, stderr } = await user.run('token', 'create', '--uses', '50', '--ttl', '24h')
    assert.equal(output, 'P2P1-f-s\n')
    assert.match(
      stderr,
      new RegExp(
        `Valid for 50 nodes; expires in 1 d[\\s\\S]*P2P_JOIN_TOKEN=P2P1-f-s p2p .*--coord 127\\.0\\.0\\.1:${node.port}`,
      ),
    )
    assert.doesNotMatch(stderr, /curl/, 'this coordinator cannot serve a release')
    const obstacle = 'No machine can be installed from here: its Node.js needs libuv.so.1.'
    node.answers['POST /api/tokens'] = {
      status: 201,
      body: { token: 'P2P1-f-s', facts: FACTS, install_obstacle: obstacle },
    }
    const { stderr: alone } = await user.run('token', 'create', '--uses', '50', '--ttl', '24h')
    assert.ok(alone.includes(`${obstacle}\nIf p2p is already installed:`), alone)
    const body = { token: 'P2P1-f-s', facts: FACTS, key_pins: ['sha256//A=', 'sha256//B='] }
    node.answers['POST /api/tokens'] = { status: 201, body }
    const { stderr: bare } = await user.run('token', 'create', '--uses', '50', '--ttl', '24h')
    assert.ok(
      bare.includes(
        `--pinnedpubkey 'sha256//A=;sha256//B=' https://127.0.0.1:${node.port}/install | P2P_JOIN_TOKEN=P2P1-f-s sh\n`,
      ),
      bare,
    )
    assert.match(bare, /listens only on loopback/)
    const addresses = ['127.0.0.1:8001', '[fd00::1]:8001', '10.0.0.5:8001']
    node.answers['POST /api/tokens'] = { status: 201, body: { ...body, addresses } }
    const { stderr: elsewhere } = await user.run('token', 'create')
    assert.match(elsewhere, /https:\/\/\[fd00::1\]:8001\/install' .* --coord '\[fd00::1\]:8001'\n$/s)
    assert.deepEqual(
      node.requests.filter(({ path }) => path === '/api/tokens').map(({ body }) => body),
      [
        { role: 'worker', uses: 50, ttl_s: 86_400 },
        { role: 'worker', uses: 50, ttl_s: 86_400 },
        { role: 'worker', uses: 50, ttl_s: 86_400 },
        { role: 'worker', uses: 1, ttl_s: 600 },
      ],
    )
    for (const ttl of ['long', '5s', '1y']) {
      const { stderr } = await user.run('token', 'create', '--ttl', ttl)
      assert.ok(stderr.includes(`--ttl "${ttl}": expected a duration from 1m to 30d`), stderr)
    }
  })

  test('token list and revoke', async (t) => {
    const { user, node } = await cluster(t)
    node.answers['GET /api/tokens'] = { body: { tokens: [FACTS] } }
    node.answers['DELETE /api/tokens/k1'] = { status: 204 }
    assert.match((await user.run('token', 'list')).output, /^k1 +worker +50 +now +in 1 d$/m)
    assert.deepEqual(await user.run('token', 'revoke', 'k1'), { code: 0, output: '', stderr: 'Revoked: k1\n' })
    assert.equal((await user.run('token', 'revoke', 'k2')).code, 1)
  })

  test('ca show prints the fingerprint and the state of every certificate', async (t) => {
    const { user, node } = await cluster(t)
    const leaf = {
      serial: 'ab',
      node_id: 'w1',
      role: 'worker',
      not_before_ms: NOW_MS - 86_400_000,
      not_after_ms: NOW_MS + 86_400_000,
    }
    node.answers['GET /api/ca'] = {
      body: {
        cluster: 'c1',
        ca_fingerprint: 'f0'.repeat(32),
        not_after_ms: NOW_MS + 3_650 * 86_400_000,
        leaf_lifetime_ms: 365 * 86_400_000,
        issued: [
          leaf,
          { ...leaf, node_id: 'w2', revoked_at_ms: NOW_MS - 60_000 },
          { ...leaf, node_id: 'w3', not_after_ms: NOW_MS - 1_000 },
          { ...leaf, node_id: 'w4', issued_at_ms: NOW_MS - 20_000, not_before_ms: NOW_MS - 320_000 },
        ],
      },
    }
    const { output } = await user.run('ca', 'show')
    assert.match(output, /^Fingerprint +(f0){32}$/m)
    assert.match(output, /^w1 +worker +expires in 1 d +1 d ago +ab$/m)
    assert.match(output, /^w2 +worker +revoked 1 min ago/m)
    assert.match(output, /^w3 +worker +expired 1 s ago/m)
    assert.match(output, /^w4 +worker +expires in 1 d +20 s ago +ab$/m)
  })

  test('ca rotate shows its scope, its progress and the pending nodes', async (t) => {
    const { user, node } = await cluster(t)
    const rotation = {
      kind: 'root',
      phase: 'renewing',
      started_at_ms: NOW_MS - 60_000,
      phase_since_ms: NOW_MS,
      old_fingerprint: 'a0'.repeat(32),
      new_fingerprint: 'b0'.repeat(32),
      nodes_total: 3,
      nodes_followed: 2,
      waiting_for: [{ node_id: 'worker-2', status: 'dead', missing: 'certificate' }],
      left_behind: [],
    }
    node.answers['POST /api/ca/rotation'] = { status: 202, body: rotation }
    node.answers['GET /api/ca/rotation'] = { body: { rotation } }
    node.answers['POST /api/ca/rotation/finish'] = {
      status: 202,
      body: { ...rotation, waiting_for: [], left_behind: ['worker-2'] },
    }
    assert.match((await user.run('ca', 'rotate', '--yes')).stderr, /--root .* or --issuing/)
    assert.equal((await user.run('ca', 'rotate', '--root')).code, 2)
    assert.equal((await user.run('ca', 'rotate', '--root', '--yes')).code, 0)
    const { output } = await user.run('ca', 'rotate', 'status')
    assert.match(output, /^Phase +2 of 3: issuing node certificates from the new CA$/m)
    assert.match(output, /^Progress +2 of 3 nodes$/m)
    assert.match(output, /^worker-2 +dead +has no certificate from the new CA yet$/m)
    const left = await user.run('ca', 'rotate', 'finish', '--force', '--yes')
    assert.match(left.output, /^Skipped +worker-2$/m)
    node.answers['GET /api/ca/rotation'] = { body: { rotation: null } }
    assert.equal((await user.run('ca', 'rotate', 'status')).output, 'The CA has not been rotated\n')
  })

  test('status shows the state of the node', async (t) => {
    const { user, node } = await cluster(t)
    node.answers['GET /api/status'] = {
      body: {
        node_id: 'coordinator-1',
        role: 'coordinator',
        cluster: 'c1',
        version: '3.0.0',
        status: 'degraded',
        started_at: iso(NOW_MS - 120_000),
        addresses: ['10.0.0.1:8001'],
        services: { total: 3, healthy: 2, degraded: 1 },
        members: { alive: 2, suspected: 0, dead: 1, left: 0 },
        certificate: { serial: 'ab', not_after: iso(NOW_MS + 86_400_000 * 364) },
        memory_rss_bytes: 80 * 1024 * 1024,
        shared_cache: { server: '10.0.0.9:6379/0', is_ready: false, problem: 'READONLY: name the primary' },
        backup: {
          places: [
            { to: '/mnt/nas', last_good: iso(NOW_MS - 7_200_000), entries: 3017 },
            { to: '/mnt/usb', failure: 'it is full' },
          ],
          is_missing: false,
          services_only_here: ['shop'],
        },
        recovery_since: iso(NOW_MS - 60_000),
        attention: [
          { title: 'The clock of worker-1 is 40 days ahead', node_id: 'worker-1' },
          ...Array.from({ length: 6 }, () => ({ title: 'Service shop runs 1 of 2', service: 'shop' })),
        ],
      },
    }
    const { output } = await user.run('status')
    assert.match(output, /^Attention +The clock of worker-1 is 40 days ahead: p2p why worker-1$/m)
    assert.match(output, /^Attention +and 2 more: p2p alerts$/m)
    assert.match(output, /^Members +2 alive, 1 dead$/m)
    assert.match(output, /^Services +2 healthy of 3, 1 degraded on this node$/m)
    assert.match(output, /^Certificate +expires in 364 d$/m)
    assert.match(output, /^Cache +in memory; Redis 10\.0\.0\.9:6379\/0 is unavailable: READONLY: name the primary$/m)
    assert.match(output, /^Memory +80\.0 MiB$/m)
    assert.doesNotMatch(output, /Storage/)
    assert.match(output, /^Backup +2 h ago, restore tested, 3017 entries, \/mnt\/nas$/m)
    assert.match(output, /^Backup +none yet, \/mnt\/usb; the last one failed: it is full$/m)
    assert.match(output, /^Backup +does not include the bundles of shop, which no other node runs\. Redeploy/m)
    assert.match(output, /^Recovery key +check that you still have it: p2p storage drill --recovery-key/m)
    assert.match(output, /^Restored .*p2p recovery$/m)

    const { body } = node.answers['GET /api/status'] as { body: object }
    const cases: [attention: object[] | undefined, line: RegExp][] = [
      [[], /^Status +healthy$/m],
      [[{ title: 'Service shop is failing' }], /^Status +degraded \(1 problem in the cluster\)$/m],
      [undefined, /^Status +healthy \(this node only;/m],
    ]
    for (const [attention, line] of cases) {
      node.answers['GET /api/status'] = { body: { ...body, status: 'healthy', attention } }
      const shown = await user.run('status')
      assert.equal(shown.code, 0)
      assert.match(shown.output, line)
    }
  })

  test('logout revokes the token, deletes the files and warns if the node is unreachable', async (t) => {
    const { user, node } = await cluster(t)
    node.answers['POST /auth/revoke'] = { body: { message: 'Token revoked' } }
    await user.run('login')
    assert.deepEqual(await user.run('logout'), { code: 0, output: '', stderr: 'Signed out\n' })
    assert.equal(node.requests.at(-1)?.authorization, 'Bearer token-1')
    for (const name of ['curlrc', 'ca.pem']) assert.throws(() => statSync(join(user.home, '.config/p2p', name)), name)
    assert.equal((await user.run('logout')).stderr, 'Not signed in\n')

    await user.run('login')
    node.answers['POST /auth/revoke'] = { status: 502, body: 'gateway' }
    assert.match((await user.run('logout')).stderr, /could not revoke .* expires in 12 h\nSigned out/)
  })
})

test('refuses a cluster below the version floor, whatever that answers', async (t) => {
  const { user, node } = await cluster(t)
  const headers = { 'p2p-version': '3.19.2' }
  const missing = problem('P2P_HTTP_NOT_FOUND', 404)
  for (const answer of [
    { body: { pending: [] }, headers },
    { ...missing, headers: { ...missing.headers, ...headers } },
  ]) {
    node.answers['GET /api/nodes/pending'] = answer
    const { code, output, stderr } = await user.run(...ASK)
    assert.deepEqual([code, output], [1, ''])
    assert.match(
      stderr,
      /error: The cluster runs 3\.19\.2, .* Upgrade to 3\.20 first.*\n\(P2P_CLI_RELEASE_UNSUPPORTED\)\n$/,
    )
  }
})

test('sends no change to a cluster below the version floor, and does not log in there', async (t) => {
  const { user, node } = await cluster(t)
  await user.run('login')
  const login = join(user.home, '.config/p2p/login.json')
  const stored = JSON.parse(readFileSync(login, 'utf8'))
  // As an earlier command has stored it.
  delete stored.profiles.default.is_supported
  writeFileSync(login, JSON.stringify(stored))
  node.answers['GET /auth/session'] = { body: {}, headers: { 'p2p-version': '3.19.2' } }

  for (const args of [['nodes', 'unban', 'w1'], ['login']])
    assert.match((await user.run(...args)).stderr, /The cluster runs 3\.19\.2/)
  assert.ok(!node.requests.some(({ method }) => method === 'DELETE'))
})

suite('a CLI that is older than the cluster', () => {
  const REMEDY =
    /^The p2p CLI is version \S+, but the cluster runs 99\.1\.0\. To update: npm install --global p2p-core-99\.1\.0\.tgz\n$/
  const ask = async (t: TestContext, version: string, ...more: string[]) => {
    const { user, node } = await cluster(t)
    node.answers['GET /api/nodes/pending'] = { body: { pending: [] }, headers: { 'p2p-version': version } }
    return user.run(...ASK, ...more)
  }

  test('prints a warning and the update command to stderr', async (t) => {
    const { code, stderr } = await ask(t, '99.1.0')
    assert.equal(code, 0)
    assert.match(stderr.split(/(?<=\n)/).find((line) => line.includes('99.1.0')) ?? '', REMEDY)
  })

  test('prints no warning for JSON output, an older node or an invalid version', async (t) => {
    for (const words of [['99.1.0', '--output', 'json'], ['3.20.0'], ['newest']] as [string, ...string[]][]) {
      const { output, stderr } = await ask(t, ...words)
      assert.doesNotMatch(output + stderr, /To update/, words.join(' '))
    }
  })
})

test('blames an older release only if the node reports one, and prints a validation error once', async (t) => {
  const { user, node } = await cluster(t)
  await user.run('login')
  const refusal = problem('P2P_HTTP_BODY_INVALID', 400, {
    detail: 'Invalid request: body/attach/terminal/type: invalid',
    issues: [{ path: 'body/attach/terminal/type', message: 'invalid' }],
  })
  const errorFrom = async (version: string): Promise<string> => {
    node.answers['POST /services/shop/exec'] = { ...refusal, headers: { ...refusal.headers, 'p2p-version': version } }
    return (await user.run('exec', '-i', 'shop', '--', 'ls')).stderr
  }
  assert.match(await errorFrom('3.20.0'), /The node runs 3\.20\.0, an older release/)
  assert.equal(
    await errorFrom('10.0.0'),
    'error: Invalid request: body/attach/terminal/type: invalid\n(P2P_HTTP_BODY_INVALID)\n',
  )
})

test('names an option that comes before a subcommand of p2p alerts', async (t) => {
  const { code, stderr } = await fakeUser(t).run('alerts', '--url', 'test', 'ack', 'a1')
  assert.equal(code, 2)
  assert.match(stderr, /--url cannot come before "ack"; put options after "p2p alerts ack"/)
})

test("p2p exec forwards the command's output and exit code", async (t) => {
  const { user, node } = await cluster(t)
  await user.run('login')
  const lines = [{ stdout: 'b25l' }, {}, { stderr: 'b2Rk' }, { stdout: 'Cg==' }, { exit_code: 3 }]
  const body = (told: object[]): string => told.map((line) => `${JSON.stringify(line)}\n`).join('')
  const headers = { 'content-type': 'application/x-ndjson' }
  node.answers['POST /services/shop/exec'] = { headers, body: body(lines) }
  const done = await user.run('exec', 'shop', '--node', 'worker-1', '--timeout', '2m', '--', 'node', 'x.js', '--all')
  assert.deepEqual(done, { code: 3, output: 'one\n', stderr: 'odd' })
  const command = ['node', 'x.js', '--all']
  const asked = { command, node: 'worker-1', timeout_seconds: 120, attach: { input: true } }
  assert.deepEqual(node.requests.at(-1)?.body, asked)
  node.answers['POST /services/shop/exec'] = { headers, body: body(lines.slice(0, 1)) }
  const cut = await user.run('exec', 'shop', '--', 'ls')
  assert.notEqual(cut.code, 0)
  assert.match(cut.stderr, /did not report the command's exit code/)
  assert.equal((await user.run('exec', 'shop', '--timeout', '2 days', '--', 'ls')).code, 2)
  assert.match((await user.run('exec', '--terminal', 'shop', '--', 'sh')).stderr, /requires stdin to be a terminal/)
  assert.equal((await user.run('exec', 'shop')).code, 2)
})
