/* Continues access-walk.test.ts as an operator and an owner of one project. Nothing that the member receives may contain the marker of another. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { get } from 'node:https'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { WebSocket } from 'ws'
import { PORT_FORWARD_PROTOCOL } from '../../../src/gateway/index.ts'
import { send } from '../support/deployments.ts'
import { EXPECTED } from '../support/expected-access.ts'
import { ask, getJson, type NodeApi } from '../support/node-api.ts'
import { eventually, p2p } from '../support/node-process.ts'
import { answer, type Request, requestsFor, ROUTES } from '../support/route-walk.ts'
import { MARKER, PASSWORD, startTwoProjects } from '../support/two-projects.ts'

const MARKED = new RegExp(`.{0,120}${MARKER}.{0,60}`, 'is')
/** No project has this name, but it is close enough to the marker for a "Did you mean". */
const NEAR = 'zebro'
const METHODS = EXPECTED.flatMap(([, , ways]) => ways.map((way) => (typeof way === 'string' ? way : way[0]))).filter(
  (key) => !key.includes(' '),
)

const rpc = (method: string, params: object = {}): Request => [
  'POST',
  '/rpc',
  { jsonrpc: '2.0', id: 1, method, params },
]

/** Opens the streams of logs and events, and the dashboard's socket, from the beginning. */
async function listen(api: NodeApi) {
  const socket = new WebSocket(`${api.url.replace('https', 'wss')}/ws/dashboard`, {
    ca: api.caCertificate,
    checkServerIdentity: () => undefined as never,
    headers: { authorization: `Bearer ${api.accessToken}` },
  })
  const record = (source: NodeJS.EventEmitter, event: string) => {
    const stream = { text: '', isClosed: false }
    source
      .on(event, (chunk: Buffer) => (stream.text += String(chunk)))
      .on('close', () => (stream.isClosed = true))
      .on('error', () => {})
    return stream
  }
  const streams = [record(socket, 'message')]
  await once(socket, 'open')
  socket.send(JSON.stringify({ type: 'subscribe', alerts: true, events: {}, resume: 0, resume_events: 0 }))
  for (const path of ['/api/logs/events?after=0', '/api/events/follow?after=0'])
    streams.push(record(await ask(api, { method: 'GET', path }), 'data'))
  return streams
}

test('a member works in their projects, and neither sees nor changes another', async (t) => {
  const { cwd, cluster, admin, run, write, ports } = await startTwoProjects(t)
  const signIn = async (name: string): Promise<NodeApi> => {
    const token = await send<{ access_token: string }>(admin, 'POST', '/auth/token', {
      name,
      password: PASSWORD,
      ttl_s: 3_600,
    })
    return { ...admin, accessToken: token.access_token }
  }
  const env = { P2P_USER_PASSWORD: PASSWORD }
  await p2p('users add bo --role operator --project shop --password'.split(' '), { cwd, env })
  const fingerprint = (await getJson<{ ca_fingerprint: string }>(admin, '/api/ca')).ca_fingerprint
  const asMember = async (line: string): Promise<string> => {
    const { code, stdout, stderr } = await p2p(line.replace(/(?= -- |$)/, ' --profile bo').split(' '), { cwd, env })
    return `${code} ${stdout}${stderr}`
  }
  assert.match(await asMember(`login ${admin.url} --name bo --fingerprint ${fingerprint}`), /^0 /)
  const member = await signIn('bo')
  await send(admin, 'POST', '/api/users', { name: 'dee', role: 'owner', projects: ['shop'], password: PASSWORD })
  await send(admin, 'POST', '/api/users', { name: `${MARKER}-user`, role: 'owner', projects: [MARKER] })
  await send(admin, 'POST', '/api/users', { name: 'cy', role: 'operator', projects: ['shop', MARKER] })
  await send(admin, 'POST', '/api/alerts/targets', { url: `http://127.0.0.1:${ports.http_port}/`, project: MARKER })
  const nodes = [member, { ...member, url: `https://127.0.0.1:${cluster.ports['worker-1']}` }, await signIn('dee')]
  const streams = await listen(member)
  const adminStreams = await listen(admin)

  // The other project also gets a preview, a failed job, a silence and requests, while the streams are open.
  await run('deploy', MARKER, '--preview', 'cart')
  await write(
    MARKER,
    { uses: { shop: 'shop-web:http' } },
    { job: { path: 'app', command: `sh -c 'echo ${MARKER}; exit 3'`, cron: '0 0 1 1 *', retries: 0 } },
  )
  await run('deploy', MARKER)
  await send(admin, 'POST', `/api/deployments/${MARKER}-job/start`)
  await send(admin, 'POST', '/api/alerts/silences', {
    service: `${MARKER}-web`,
    until: new Date(Date.now() + 3_600_000).toISOString(),
  })
  for (const name of ['shop', MARKER]) {
    const host = `${name}.localhost`
    await send(admin, 'PUT', '/api/hosts', { host: `open.${host}`, service: `${name}-web` })
    await eventually(
      async () => {
        const options = {
          host: '127.0.0.1',
          port: ports.https_port,
          servername: `open.${host}`,
          headers: { host: `open.${host}` },
          path: `/${name}`,
          ca: admin.caCertificate,
          agent: false,
        }
        await once(get(options), 'response').then(([response]) => text(response), String)
        return answer(admin, ['GET', `/api/logs?host=open.${host}`])
      },
      (lines) => lines.includes(`GET /${name} 200`),
    )
  }
  await t.test('the failed job raises an alert', async () => {
    await eventually(
      () => answer(admin, ['GET', '/api/alerts']),
      (alerts) => alerts.includes(`job/${MARKER}-job/failed`),
    )
  })

  await t.test('no route of either node shows the marker, although an admin finds it', async () => {
    const marked = new Set<string>()
    for (const { key } of ROUTES.filter((route) => route.key.startsWith('GET '))) {
      for (const request of [...requestsFor(key, 'shop'), ...requestsFor(key, NEAR)]) {
        if (!marked.has(key) && MARKED.test(await answer(admin, request))) marked.add(key)
        for (const node of nodes) {
          const received = await answer(node, request)
          assert.equal(MARKED.exec(received)?.[0], undefined, request[1])
          assert.doesNotMatch(received, /^500/, request[1])
        }
      }
    }
    t.diagnostic(`an admin finds the marker in ${marked.size} routes`)
    assert.ok(marked.size >= 30, [...marked].join())
  })

  await t.test('the other project is treated like one that does not exist, and stays as it is', async () => {
    const state = () =>
      Promise.all(['secrets', 'previews', 'operations', 'users', 'repos'].map((path) => getJson(admin, `/api/${path}`)))
    const before = await state()
    const general = (received: string, name: string): string =>
      received.replaceAll(name, 'NAME').replace(/"trace_id":"\w+"/g, '')
    for (const { key, rule } of ROUTES) {
      for (const [index, request] of requestsFor(key, MARKER).entries()) {
        for (const node of nodes) {
          const received = await answer(node, request)
          const label = `${request[0]} ${node.url}${request[1]}`
          if (!rule.check) assert.match(received, /^403 .*P2P_RPC_ACCESS_DENIED/, label)
          if (received.startsWith('2')) {
            assert.equal(MARKED.exec(received)?.[0], undefined, label)
            assert.ok(request[0] === 'GET' || !MARKED.test(JSON.stringify(request)), label)
          } else
            assert.equal(
              general(received, MARKER),
              general(await answer(node, requestsFor(key, NEAR)[index] as Request), NEAR),
              label,
            )
        }
      }
    }
    assert.deepEqual(await state(), before)
  })

  await t.test('only the methods, ports and sites of their own services are open', async () => {
    for (const method of [...METHODS, `${MARKER}-web/ping`])
      for (const node of nodes)
        assert.match(
          await answer(node, rpc(method, { name: `${MARKER}-web` })),
          /ACCESS_DENIED|COORDINATOR_ONLY/,
          method,
        )
    assert.doesNotMatch(await answer(member, rpc('shop-web/ping')), new RegExp(`ACCESS_DENIED|${MARKER}`))
    const forward = await ask(member, {
      method: 'GET',
      path: `/services/${MARKER}-web/forward/http`,
      headers: { connection: 'upgrade', upgrade: PORT_FORWARD_PROTOCOL },
    })
    assert.match(await text(forward), /limited to the project shop/)
    const enter = (name: string) =>
      answer(member, [
        'POST',
        '/auth/hosts',
        { host: `${name}.localhost:${ports.https_port}`, browser: 'b'.repeat(43), path: '/' },
      ])
    assert.match(await enter('shop'), /^200/)
    assert.match(await enter(MARKER), /^403/)
  })

  await t.test("a project's deploy token sees no more than a member, and does a CI job's work", async () => {
    const account = { name: 'ci', program: 'deploy', projects: ['shop'] }
    const { token } = await send<{ token: string }>(admin, 'POST', '/api/users', account)
    const [ci, ofWorker] = nodes.map((node) => ({ ...node, accessToken: token })) as [NodeApi, NodeApi]
    await eventually(
      () => answer(ofWorker, ['GET', '/auth/session']),
      (received) => received.startsWith('200'),
    )
    const ciStreams = await listen(ci)

    const reads = ROUTES.filter(({ key }) => key.startsWith('GET ')).flatMap(({ key }) => requestsFor(key, 'shop'))
    for (const request of [...reads, rpc('log_collector/get_logs'), rpc('system/list_services')])
      for (const node of [ci, ofWorker]) {
        const received = await answer(node, request)
        assert.equal(MARKED.exec(received)?.[0], undefined, request[1])
        assert.doesNotMatch(received, /^500/, request[1])
      }
    assert.match(await answer(ci, ['GET', `/api/projects/${MARKER}`]), /^404/)

    const variables = { P2P_URL: admin.url, P2P_TOKEN: token, P2P_FINGERPRINT: fingerprint }
    await write('shop', { env: { NOTE: 'shop-note', FILES: '{volume:shop-files}', FROM: 'ci' } })
    for (const line of ['deploy shop', 'plan shop', 'logs shop', 'why shop', 'status', 'rollback shop --yes']) {
      const { code, stdout, stderr } = await p2p(line.split(' '), { cwd, env: variables })
      assert.equal(code, 0, `${line}: ${stdout}${stderr}`)
      assert.doesNotMatch(stdout + stderr, MARKED, line)
    }
    await write('shop')

    await run('users', 'remove', 'ci', '--yes')
    await eventually(
      async () => ciStreams,
      (all) => all.every(({ isClosed }) => isClosed),
    )
    for (const stream of ciStreams) {
      assert.match(stream.text, /shop-web/)
      assert.equal(MARKED.exec(stream.text)?.[0], undefined)
    }
  })

  await t.test("an agent's token shows no secret, value or data, and changes no production", async () => {
    const PRIVATE = 'okapi'
    const hidden = new RegExp(`.{0,120}(${MARKER}|${PRIVATE}|secret-of).{0,60}`, 'is')
    const env = { NOTE: 'shop-note', FILES: '{volume:shop-files}' }
    for (const value of [`${PRIVATE}-1`, `${PRIVATE}-2`]) {
      await write('shop', { env: { ...env, PRIVATE: value } })
      await run('deploy', 'shop')
    }
    await run('env', 'set', 'shop', `OTHER=${PRIVATE}`)
    await run('exec', 'shop-web', '--', 'sh', '-c', 'echo $PRIVATE > $FILES/$PRIVATE')
    await run('deploy', 'shop', '--preview', 'cart')
    const account = { name: 'helper', program: 'agent', projects: ['shop'] }
    const { token: accessToken } = await send<{ token: string }>(admin, 'POST', '/api/users', account)
    const [helper, ofWorker] = nodes.map((node) => ({ ...node, accessToken })) as [NodeApi, NodeApi]
    await eventually(
      () => answer(ofWorker, ['GET', '/auth/session']),
      (received) => received.startsWith('200'),
    )
    const state = async () => [
      ...(await Promise.all(
        ['secrets', 'previews', 'operations', 'projects'].map((path) => getJson(admin, `/api/${path}`)),
      )),
      (await getJson<{ deployment: object }>(admin, '/api/deployments/shop-web')).deployment,
    ]
    const before = await state()
    assert.match(await answer(admin, ['GET', '/api/projects/shop/rollback']), hidden)
    const lines = { text: '' }
    const streams = await Promise.all(
      ['logs/events', 'events/follow'].map((path) => ask(helper, { method: 'GET', path: `/api/${path}?after=0` })),
    )
    for (const stream of streams) stream.on('data', (chunk) => (lines.text += String(chunk))).on('error', () => {})

    const cart = {
      preview: { project: 'shop', name: 'cart' },
      services: [{ service: 'shop-preview-cart-web', request: {} }],
    }
    const guess = { service: 'shop-web', request: {}, secret_values: [{ name: 'shop-web/key', value: 'guess' }] }
    const attempts: [Request, RegExp][] = [
      [['PUT', '/api/projects/shop-preview-cart', cart], /someone else has deployed/],
      [['DELETE', '/api/previews/shop/cart'], /someone else has deployed/],
      [['POST', '/api/projects/shop/plan', { services: [guess] }], /cannot set the secret/],
      [['GET', '/api/projects/shop/rollback'], /^200 .*env\.PRIVATE/],
      [['POST', '/api/projects/shop/rollback', {}], /NEEDS_APPROVAL/],
      ...METHODS.concat('shop-web/ping').map((method): [Request, RegExp] => [rpc(method), /^403/]),
    ]
    for (const [request, expected] of attempts) assert.match(await answer(helper, request), expected)
    for (const { key } of ROUTES)
      for (const request of ['shop', NEAR, MARKER].flatMap((project) => requestsFor(key, project)))
        for (const node of [helper, ofWorker]) {
          const received = await answer(node, request)
          assert.doesNotMatch(received, /--program (deploy|previews)/, request[1])
          // A refusal may repeat the name that was asked for.
          const isEcho = !received.startsWith('2') && JSON.stringify(request).includes(MARKER)
          assert.equal(hidden.exec(isEcho ? received.replaceAll(MARKER, '') : received)?.[0], undefined, request[1])
          assert.doesNotMatch(received, /^500/, request[1])
        }
    for (let count = 0; count < 100; count++) await answer(helper, ['POST', '/api/projects/shop/rollback', {}])
    assert.equal((await getJson<{ proposals: object[] }>(admin, '/api/proposals')).proposals.length, 1)
    assert.doesNotMatch(await answer(helper, ['GET', '/api/proposals']), hidden)
    assert.deepEqual(await state(), before)
    await eventually(
      async () => lines.text,
      (received) => received.includes('tick of shop-note'),
    )
    assert.equal(hidden.exec(lines.text)?.[0], undefined)
    await run('users', 'remove', 'helper', '--yes')
    await eventually(
      async () => streams,
      (all) => all.every(({ closed }) => closed),
    )
    await run('env', 'unset', 'shop', 'OTHER')
  })

  await t.test('their code gets no more than a token could give it, and refusals name nothing else', async () => {
    await write('shop', {
      secrets: { KEY: `${MARKER}/${MARKER}-key` },
      uses: { other: `${MARKER}-preview-cart-web:http` },
      hosts: [`${MARKER}.localhost/a`],
      grant: ['net', 'read=/srv'],
    })
    const plan = await asMember('plan shop')
    for (const refusal of ['use the secret', `use ${MARKER}-preview`, 'take requests from', 'grant read'])
      assert.match(plan, new RegExp(`^1 .*cannot ${refusal}`, 's'))
    assert.match(await asMember(`deploy ${MARKER}`), /^77 .*cannot deploy the services of another project/s)
    // The other project depends on this service.
    const job = await answer(member, ['POST', '/api/deployments/shop-web/plan', { job: { kind: 'once', retries: 0 } }])
    assert.match(job, /\(hidden\) uses shop-web:http/)
    assert.doesNotMatch(
      job + (await answer(member, ['PUT', '/api/hosts', { host: '*.localhost', service: 'shop-web' }])),
      MARKED,
    )
  })

  await t.test("they get a name in another project's domain only while an admin grants it", async () => {
    const add = (label: string): Promise<string> => asMember(`hosts set ${label}.agency.localhost --service shop-web`)
    await run('hosts', 'grant', 'agency.localhost', '--project', MARKER)
    assert.match(await add('one'), /^77 .*p2p hosts grant one.agency.localhost --project shop/s)
    assert.match(await asMember('hosts grant agency.localhost --project shop'), /^77 /)
    await run('hosts', 'grant', '*.Agency.localhost', '--project', 'shop')
    assert.match(await add('one'), /^0 /)
    const listed = await asMember('hosts grants')
    assert.match(listed, /agency.localhost +shop/)
    assert.doesNotMatch(listed, MARKED)
    await run('hosts', 'revoke', 'agency.localhost', '--project', 'shop')
    assert.match(await add('two'), /^77 /)
    assert.match(await add('one'), /^0 /)
    assert.match(await asMember('hosts remove one.agency.localhost'), /^0 /)
  })

  await t.test('the everyday commands work', async () => {
    await write('shop', { memory: 100 })
    const failures: string[] = []
    for (const line of [
      'deploy shop',
      'rollback shop --yes',
      'deploy shop --preview cart',
      'env set shop-web A=1',
      'exec shop-web -- true',
      'services shop-web',
      'why shop-web',
      'hosts pause shop.localhost',
      'nodes',
      'status',
    ]) {
      const output = await asMember(line)
      if (!output.startsWith('0 ') || MARKED.test(output)) failures.push(`${line}: ${output}`)
    }
    assert.deepEqual(failures, [])
    assert.match(await answer(member, ['GET', '/api/logs?host=open.shop.localhost']), /GET \/shop 200/)
    assert.match(await answer(member, ['PUT', '/api/hosts', { host: 'cart.shop.localhost', login: null }]), /^403/)
  })

  await t.test('streams carry only their projects, including new services, and end with the access', async () => {
    for (const [index, stream] of streams.entries()) {
      await eventually(
        async () => stream.text,
        (received) => received.includes('shop-preview-cart-web'),
      )
      assert.match(adminStreams[index]?.text ?? '', MARKED)
      assert.equal(MARKED.exec(stream.text)?.[0], undefined)
    }
    const open = await listen(member)
    await run(...'users set-role bo operator --project shop-staging --view shop --allow-new'.split(' '))
    await eventually(
      async () => open,
      (all) => all.every(({ isClosed }) => isClosed),
    )
    assert.match(await answer(member, ['GET', '/api/logs/events']), /^401 .*revoked/)
  })

  await t.test('an operator of an environment only views production', async () => {
    await asMember(`login ${admin.url} --name bo`)
    assert.match(await asMember('deploy shop --environment staging'), /^0 /)
    const staging = await signIn('bo')
    assert.doesNotMatch(await answer(staging, ['GET', '/api/deployments/shop-web/history']), /^4|shop-note/)
    for (const { key } of ROUTES.filter(({ rule }) => !rule.roles.includes('viewer')))
      for (const request of requestsFor(key, 'shop').filter(
        (each) => !each[1].includes('?') && JSON.stringify(each).includes('shop'),
      ))
        assert.match(await answer(staging, request), /^4/, `${key} ${request[1]}`)
  })
})
