/* `p2p tasks` and `/api/tasks` on a real cluster, for an admin and for the members of two projects. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { stringify } from 'yaml'
import type { TaskDetails, TaskPage } from '../../../src/tasks/contract/task-schemas.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startCluster } from '../support/cluster.ts'
import { send } from '../support/deployments.ts'
import { getJson, type NodeApi, signIn } from '../support/node-api.ts'
import { eventually, makeHome, p2p, p2pRunner } from '../support/node-process.ts'
import { answer } from '../support/route-walk.ts'
import { PASSWORD } from '../support/two-projects.ts'

const SECRET = 'walnut-and-fig-4711'
const BILLING = `import { defineService, method, z } from 'p2p-core/service'
export default defineService({ name: 'billing', version: '1.0.0', methods: {
  start: method({ description: 'x', public: true, params: z.object({ id: z.string() }),
    handler: ({ id }, { service }) =>
      service.proxy.billing.later.refund({ order: id, note: 'key ${SECRET}', api_token: 'abc' }, { id }) }),
  spy: method({ description: 'x', public: true, handler: (_, { service }) => service.proxy.system.local.list_tasks({}) }),
  refund: method({ description: 'x', retry: { attempts: 1 }, params: z.looseObject({}), async handler(_, { task }) {
    const cents = await task.step('reserve', () => 4900)
    const approval = await task.waitFor('approval')
    if (approval.by === 'nobody') throw new TypeError('The provider refused ${SECRET}')
    return { cents, by: approval.by }
  } }),
} })`

test('users find, read and change tasks, within their projects and roles', async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const cluster = await startCluster(t, home, { workers: { 'worker-1': {} }, config: { rate_limit_enabled: false } })
  const admin = { url: cluster.url, ...(await signIn(cluster.url, cluster.operatorFile)) }
  const run = p2pRunner({ cwd })
  await run('login', '--credential-file', cluster.operatorFile, cluster.url)

  const billing = {
    path: 'billing',
    count: 1,
    label: { node: 'worker-1' },
    secrets: { KEY: 'key' },
    'healthy-for': '0s',
  }
  await writeFolder(join(cwd, 'shop'), {
    'billing/main.ts': BILLING,
    'p2p.yaml': stringify({ name: 'shop', services: { billing } }),
  })
  await send(admin, 'PUT', '/api/secrets/shop%2Fkey', { value: SECRET })
  await run('deploy', 'shop')

  const ids: string[] = []
  for (const id of ['paid', 'refused', 'withdrawn'])
    ids.push((JSON.parse(await run('call', 'shop-billing/start', `id=${id}`)) as { task: string }).task)
  const [paid, refused, withdrawn] = ids as [string, string, string]

  const list = (query: string, api: NodeApi = admin) => getJson<TaskPage>(api, `/api/tasks?${query}`)
  const show = (task: string, api: NodeApi = admin) => getJson<TaskDetails>(api, `/api/tasks/${task}`)
  const untilCounts = (wanted: Partial<TaskPage['counts']>) =>
    eventually(
      () => list('project=shop'),
      ({ counts }) => Object.entries(wanted).every(([state, count]) => counts[state as keyof typeof counts] === count),
    )
  const member = async (name: string, role: string, project: string): Promise<NodeApi> => {
    await send(admin, 'POST', '/api/users', { name, role, projects: [project], allow_new: true, password: PASSWORD })
    const token = await send<{ access_token: string }>(admin, 'POST', '/auth/token', { name, password: PASSWORD })
    return { ...admin, accessToken: token.access_token }
  }
  const owner = await member('dee', 'owner', 'shop')

  await t.test('a sleeping task shows what it waits for, and takes a signal or is cancelled', async () => {
    await untilCounts({ sleeping: 3 })
    assert.match(await run('tasks', '--id', 'paid'), /shop-billing\/refund +sleeping .* Waits for the signal approval/)
    assert.deepEqual((await show(paid, owner)).actions, ['signal', 'cancel', 'drop'])

    await run('tasks', 'signal', paid, 'approval', '{"by":"finance"}')
    await send(owner, 'POST', `/api/tasks/${refused}/signal`, { name: 'approval', data: { by: 'nobody' } })
    await run('tasks', 'cancel', withdrawn)
    await untilCounts({ succeeded: 1, dead: 1, cancelled: 1 })

    const { timeline, result } = await show(paid)
    assert.deepEqual(result, { cents: 4_900, by: 'finance' })
    assert.deepEqual(timeline.map(({ kind, name, outcome }) => `${kind} ${name} ${outcome}`).sort(), [
      'attempt 1 succeeded',
      'signal approval succeeded',
      'step reserve succeeded',
      'wait approval succeeded',
    ])
    assert.match((await p2p(['tasks', 'signal', paid, 'approval'], { cwd })).stderr, /has succeeded/)
    assert.match(await answer(owner, ['POST', `/api/tasks/${paid}/retry`]), /^409 .*it has succeeded/)
  })

  await t.test('pages have dead tasks first, and then the newest first', async () => {
    const first = await list('state=all&limit=2')
    const second = await list(`state=all&limit=2&cursor=${first.next_cursor}`)
    assert.deepEqual(
      [...first.tasks, ...second.tasks].map(({ task }) => task),
      [refused, withdrawn, paid],
    )
    assert.equal(second.next_cursor, undefined)
    assert.deepEqual((await list('state=all&tenant=acme')).tasks, [])
  })

  await t.test('a dead task shows its real error and its parameters, without secrets', async () => {
    const shown = await run('tasks', 'show', refused)
    assert.match(shown, /"order":"refused","note":"key \[redacted\]","api_token":"\[redacted\]"/)
    assert.match(shown, /TypeError: The provider refused \[redacted\]\n +at /)
    assert.ok(!shown.includes(SECRET))
  })

  await t.test('a viewer gets no values, another project nothing, and a service no error', async () => {
    const viewer = await member('vi', 'viewer', 'shop')
    const viewed = await show(refused, viewer)
    assert.match(viewed.reason, /The provider refused/)
    assert.doesNotMatch(JSON.stringify(viewed), /"(params|value)":/)
    assert.match(await answer(viewer, ['POST', `/api/tasks/${refused}/retry`]), /^403/)

    const stranger = await member('bo', 'operator', 'blog')
    assert.deepEqual((await list('state=all', stranger)).tasks, [])
    assert.match(await answer(stranger, ['GET', `/api/tasks/${refused}`]), /^404/)
    assert.match(await answer(stranger, ['POST', `/api/tasks/${refused}/drop`]), /^404/)
    assert.match(await answer(stranger, ['POST', '/api/tasks/drop', { state: 'all' }]), /^200 {"changed":0/)

    const { node_id: node } = viewed
    await writeFolder(join(cwd, 'billing'), { 'main.ts': BILLING })
    await run('deploy', 'billing', '--label', `node=${node}`, '--healthy-for', '0s')
    assert.match(await run('call', 'billing/spy'), /"reason": "An attempt has failed/)
    assert.match(await run('call', 'system/list_tasks', '--node', node), /The provider refused/)
  })

  await t.test('an owner retries and drops, and the audit log has it', async () => {
    await send(owner, 'POST', '/api/tasks/retry', { state: 'dead', project: 'shop' })
    await eventually(
      () => show(refused),
      ({ state, attempts }) => state === 'dead' && attempts === 2,
    )
    await send(owner, 'POST', `/api/tasks/${refused}/drop`)
    assert.equal((await p2p(['tasks', 'show', refused], { cwd })).code, 2)

    const audit = await run('audit', '--output', 'json')
    assert.match(audit, /POST \/api\/tasks\/retry[^]*1 changed|1 changed[^]*POST \/api\/tasks\/retry/)
    assert.ok(audit.includes(refused))
  })
})
