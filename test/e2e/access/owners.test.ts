/* An owner's own work. The "internet" is a documentation range that this test's network namespace routes to its own loopback. */
import '../support/own-network.ts'
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readFileSync } from 'node:fs'
import { createServer } from 'node:https'
import { type AddressInfo, createServer as createTcpServer } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { chromium } from 'playwright-core'
import { stringify } from 'yaml'
import type { ApiResult } from '../../../src/api/types.ts'
import { BROWSER_FLAGS, chromiumPath, openTab } from '../support/browser.ts'
import { isLeftOut } from '../support/left-out.ts'
import { send } from '../support/deployments.ts'
import { gitClient, NO_FORGE, variablesFor } from '../support/git-client.ts'
import { startGitea } from '../support/gitea.ts'
import { getJson } from '../support/node-api.ts'
import { eventually, p2p } from '../support/node-process.ts'
import { MARKER, PASSWORD, startTwoProjects } from '../support/two-projects.ts'

const OUTSIDE = '198.51.100.7'
const skip = NO_FORGE || (process.env['P2P_TEST_OWN_NETWORK'] === undefined && 'needs network namespaces')

test('an owner needs no admin, and reaches neither another project nor the cluster', { skip }, async (t) => {
  execFileSync('ip', ['route', 'add', 'local', OUTSIDE, 'dev', 'lo'])
  const forge = await startGitea(t, OUTSIDE)
  const { cwd, cluster, admin, run, write } = await startTwoProjects(t, variablesFor(forge))
  const fingerprint = (await getJson<{ ca_fingerprint: string }>(admin, '/api/ca')).ca_fingerprint
  const env = { P2P_USER_PASSWORD: PASSWORD }
  const as = (name: string) => async (line: string, input?: string) => {
    const { code, stdout, stderr } = await p2p(line.replace(/(?= -- |$)/, ` --profile ${name}`).split(' '), {
      cwd,
      env,
      ...(input && { input }),
    })
    const output = `${code} ${stdout}${stderr}`
    if (!line.includes(MARKER)) assert.doesNotMatch(output, new RegExp(MARKER), line)
    return output
  }
  const signIn = async (name: string) =>
    assert.match(await as(name)(`login ${admin.url} --name ${name} --fingerprint ${fingerprint}`), /^0 /)
  const owner = as('dee')
  const operator = as('bo')
  const users = async () => (await getJson<ApiResult<'GET /api/users'>>(admin, '/api/users')).users
  await p2p('users add dee --role owner --project shop --create-projects --password'.split(' '), { cwd, env })
  await signIn('dee')

  // One server stands for an internal one, and another for a chat on the internet that can also redirect there.
  let internalConnections = 0
  const internal = createTcpServer((socket) => void (internalConnections++, socket.destroy())).listen(0, '127.0.0.1')
  const notifications: string[] = []
  const outside = createServer(
    { cert: readFileSync(forge.certificateFile), key: readFileSync(forge.keyFile) },
    (request, response) => {
      if (request.url?.startsWith('/moved')) response.writeHead(307, { location: `${inside}${request.url}` }).end()
      else void text(request).then((body) => void (notifications.push(body), response.end()))
    },
  ).listen(0, OUTSIDE)
  t.after(() => void [internal, outside].map((server) => server.close()))
  await Promise.all([once(internal, 'listening'), once(outside, 'listening')])
  const { port } = internal.address() as AddressInfo
  const inside = `https://127.0.0.1:${port}`
  const chat = `https://${OUTSIDE}:${(outside.address() as AddressInfo).port}`

  await t.test('invites and removes members, and leaves the rest of their accounts alone', async () => {
    assert.match(await owner('users add bo --role operator --project shop --password'), /^0 /)
    await signIn('bo')
    await send(admin, 'POST', '/api/users', { name: 'cy', role: 'operator', projects: ['shop', MARKER] })
    await send(admin, 'POST', '/api/users', { name: 'eve', role: 'operator', projects: [MARKER] })
    const before = await users()
    for (const line of [
      'add al --role viewer',
      'add ci --program deploy --project shop',
      'reset cy --yes',
      'remove eve --yes',
      'set-role bo admin',
    ])
      assert.match(await owner(`users ${line}`), /^77 .*admin/s, line)
    assert.deepEqual(await users(), before)
    assert.match(await owner('users list'), /cy +operator of shop /)
    assert.match(await owner('users remove cy --yes'), /^0 /)
    assert.deepEqual((await users()).find(({ name }) => name === 'cy')?.projects, [MARKER])
  })

  await t.test('adds a redirect, which an operator sees but cannot change', async () => {
    await send(admin, 'PUT', '/api/hosts', { host: 'shop.localhost/sale', redirect: 'https://sale.example' })
    assert.match(await owner('hosts set www.shop.localhost --redirect https://elsewhere.example'), /^0 /)
    assert.match(await owner(`hosts set ${MARKER}.localhost/a --redirect https://shop.localhost`), /^77 /)
    assert.match(await operator('hosts'), /shop\.localhost\/sale.*www\.shop\.localhost/s)
    assert.match(await operator('hosts pause shop.localhost'), /^0 /)
    assert.match(await operator('hosts resume shop.localhost'), /^0 /)
    for (const line of [
      'remove www.shop.localhost',
      'set shop.localhost/sale --service shop-web',
      'set old.shop.localhost --redirect https://shop.localhost',
    ])
      assert.match(await operator(`hosts ${line}`), /^77 .*redirect\. Ask the project's owner or an admin/s, line)
    assert.match(await owner('hosts remove www.shop.localhost'), /^0 /)
  })

  await t.test('restores, exports and imports its own data only', async () => {
    mkdirSync(join(cwd, 'backups'))
    for (const name of ['shop', MARKER]) {
      await run('backups', 'set', name, '--to', join(cwd, 'backups'), '--live')
      await run('backups', 'run', name)
    }
    const files = (command: string) => owner(`exec shop-web -- node -e ${command.replace('DIR', 'process.env.FILES')}`)
    await files("fs.writeFileSync(DIR+'/later','')")
    assert.match(await owner('data export shop-web shop.tar --volume shop-files --yes'), /^0 /)
    assert.match(
      await operator('backups restore shop --yes'),
      /^77 .*Only the project's owner or an admin can restore/s,
    )
    assert.match(await owner('backups restore shop --yes'), /^0 /)
    assert.match(await files('console.log(fs.readdirSync(DIR))'), /^0 \[ 'shop-note' \]/)
    assert.match(await owner('data import shop-web shop.tar --volume shop-files --yes'), /^0 /)
    assert.match(await files('console.log(fs.readdirSync(DIR))'), /^0 .*later/)
    const { access_token: accessToken } = await send<{ access_token: string }>(admin, 'POST', '/auth/token', {
      name: 'dee',
      password: PASSWORD,
    })
    for (const body of [
      { name: MARKER, into: 'shop' },
      { name: 'shop', into: MARKER },
      { name: `${MARKER}_volumes`, into: 'shop_volumes' },
    ])
      await assert.rejects(send({ ...admin, accessToken }, 'POST', '/api/restores', body), /owns only the project shop/)
  })

  await t.test('creates a project, but not with a name that is or may become another one', async () => {
    await send(admin, 'PUT', '/api/secrets/mail%2Fkey', { value: 'of the cluster' })
    await send(admin, 'POST', '/api/users', {
      name: 'fay',
      role: 'viewer',
      projects: ['bank-staging'],
      allow_new: true,
    })
    for (const name of [MARKER, `${MARKER}-staging`, 'shop-web', 'shop-preview', 'bank', 'bank-staging', 'mail'])
      assert.match(await owner(`projects create ${name}`), /is taken/, name)
    assert.match(await operator('projects create blog'), /^77 /)
    assert.match(await owner('projects create blog'), /^0 /)
    assert.deepEqual((await users()).find(({ name }) => name === 'dee')?.owns, ['shop', 'blog'])
  })

  await t.test('does the same in the dashboard', { skip: isLeftOut('chromium') }, async (t) => {
    const browser = await chromium.launch({ executablePath: chromiumPath(), args: BROWSER_FLAGS })
    t.after(() => browser.close())
    const page = await browser.newPage({ ignoreHTTPSErrors: true })
    page.setDefaultTimeout(120_000)
    const button = (name: string) => page.getByRole('button', { name, exact: true }).first()
    await page.goto(`${admin.url}/dashboard/projects/shop/settings`)
    await page.getByLabel('Username').fill('dee')
    await page.getByLabel(/^Password/).fill(PASSWORD)
    await page.keyboard.press('Enter')
    await button('Connect a repository…').waitFor()
    await page.getByLabel('Username').fill('gil')
    await page.getByLabel('Role', { exact: true }).selectOption('owner')
    await button('Invite').click()
    await page.getByRole('row', { name: /^gil owner/ }).waitFor()
    await page.getByLabel('Webhook URL').fill(inside)
    await button('Add target').click()
    await page.getByText('only an admin can use it').waitFor()
    await openTab(page, 'Domains')
    await page.getByLabel('Redirect from').fill('old.shop.localhost')
    await button('Add redirect').click()
    await page.getByRole('link', { name: 'old.shop.localhost' }).waitFor()
    await openTab(page, 'Data')
    await button('Restore…').waitFor()
    await page.goto(`${admin.url}/dashboard/new`)
    await page.getByLabel('Project name').fill('wiki')
    await button('Create project').click()
    await page.getByText('You own wiki').waitFor()
  })

  await t.test('connects a repository, which leads nowhere inside', async () => {
    const { git, create, push } = await gitClient(forge, cwd)
    await create('blog')
    const services = { worker: { path: '.', command: 'sleep 3600', 'healthy-for': '0s' } }
    const ended = async (commit: string) => {
      await owner('repos deploy blog --detach')
      const find = async () =>
        (await getJson<ApiResult<'GET /api/repos'>>(admin, '/api/repos')).repositories[0]?.last_push
      const last = await eventually(find, (found) => found?.commit === commit && /succeeded|failed/.test(found.state))
      return `${last?.state} ${last?.message}`
    }
    const first = await push('blog', 'first', { 'p2p.yaml': stringify({ name: 'blog', services }) })
    const add = (url: string, flags = '') =>
      owner(`repos add ${url} --project blog --branch main --detach${flags}`, forge.token)
    for (const url of [
      `${inside}/a.git`,
      `https://localhost:${port}/a.git`,
      `ssh://git@127.0.0.1:${port}/a.git`,
      `git://127.0.0.1:${port}/a.git`,
      `${chat}/moved.git`,
    ])
      assert.match(await add(url), /^[1-9].*only an admin can/is, url)
    assert.match(await add(`${forge.url}/team/blog.git`, ' --without-sandbox'), /^[1-9].*Only an admin can accept/s)
    for (const url of [`file://${cwd}/blog`, `${cwd}/blog`])
      assert.match(await add(url), /^[1-9].*URL is not valid/s, url)
    assert.match(await add(`${forge.url}/team/blog.git`, ` --token --forge-url ${inside}`), /^[1-9]/)
    assert.match(await add(`${forge.url}/team/blog.git`, ' --token'), /^0 /)
    assert.match(await ended(first), /^succeeded/)
    await eventually(
      () => forge.api<unknown[]>(`repos/team/blog/statuses/${first}`),
      (statuses) => statuses.length > 0,
    )

    assert.match(await owner('repos remove blog --yes'), /^0 /)
    const [key] = /ssh-ed25519 \S+ p2p-blog/.exec(await add(`${forge.sshUrl}/team/blog.git`)) ?? []
    await forge.api('repos/team/blog/keys', { title: 'p2p', key, read_only: true })
    assert.match(await ended(await push('blog', 'over SSH', { note: '' })), /^succeeded/)

    const pointer = `version https://git-lfs.github.com/spec/v1\noid sha256:${'a'.repeat(64)}\nsize 1\n`
    const withLfs = { '.gitattributes': 'large filter=lfs\n', '.lfsconfig': `[lfs]\nurl = ${inside}\n`, large: pointer }
    assert.match(await ended(await push('blog', 'LFS', withLfs)), /^failed .*LFS is refused/)
    await git('blog', 'rm', 'large')
    await git('blog', 'clone', '.', 'library')
    const withSubmodule = { '.gitmodules': `[submodule "library"]\npath = library\nurl = ${inside}/library.git\n` }
    assert.match(await ended(await push('blog', 'submodule', withSubmodule)), /^failed .*private address/)
    assert.equal(internalConnections, 0)
  })

  await t.test(
    "chooses where the project's alerts go, and gets the loss of its machine but nothing of others",
    async () => {
      for (const url of [inside, `http://localhost:${port}`])
        assert.match(await owner('alerts add --project shop', url), /^77 .*only an admin can/s)
      assert.match(await owner('alerts add moved --project shop', `${chat}/moved`), /^1 .*status 307/s)
      assert.match(await owner('alerts remove moved'), /^0 /)
      assert.match(
        await operator('alerts add', chat),
        /^77 .*Only the project's owner or an admin can choose where alerts go/s,
      )
      assert.match(await owner('alerts add --project shop', chat), /^0 .*was delivered/s)
      assert.equal(internalConnections, 0)

      await write(MARKER, {}, { job: { path: 'app', command: 'false', cron: '0 0 1 1 *', retries: 0 } })
      await run('deploy', MARKER)
      await send(admin, 'POST', `/api/deployments/${MARKER}-job/start`)
      await eventually(
        () => run('alerts'),
        (alerts) => alerts.includes(`job/${MARKER}-job/failed`),
      )
      cluster.nodes['worker-1']?.kill('SIGKILL')
      await eventually(
        async () => notifications.join(),
        (all) => all.includes('node/worker-1'),
      )
      assert.doesNotMatch(notifications.join(), new RegExp(`${MARKER}|hidden`))
      assert.match(await operator('alerts list'), /node\/worker-1.*shop/s)
      assert.match(await operator('status'), /worker-1/)
    },
  )
})
