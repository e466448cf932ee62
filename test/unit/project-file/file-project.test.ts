import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { stringify } from 'yaml'
import { looksLikeSecret } from '../../../src/base/text/variables.ts'
import type { CliContext } from '../../../src/client/context.ts'
import { findComposeFiles } from '../../../src/project-file/compose/find-compose-files.ts'
import { deployBody } from '../../../src/project-file/service/deploy-flags.ts'
import { readFileProject } from '../../../src/project-file/project/file-project.ts'
import type { Uploads } from '../../../src/project-file/project/project.ts'
import type { Session } from '../../../src/client/session/connect.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../bundles/archive/support.ts'

const APP = { path: '.', command: 'sleep 60' }

/** Reads and packs the first service of the project `shop`, without a cluster. */
async function prepared(
  t: TestContext,
  file: object,
  flags: { environment?: string; healthyFor?: string } = {},
  files: Record<string, string> = {},
  routes: { host: string; service: string }[] = [],
) {
  const top = temporaryDirectory(t)
  const folder = join(top, 'shop')
  mkdirSync(folder)
  writeFileSync(join(folder, 'p2p.yaml'), stringify({ name: 'shop', ...file }))
  writeFileSync(join(folder, 'notes.md'), '')
  await writeFolder(folder, files)
  let paths: string[] = []
  let notes: readonly string[] = []
  let stderr = ''
  const cli = {
    workingDirectory: folder,
    stderr: { write: (text: string) => (stderr += text) },
  } as unknown as CliContext
  const session = {
    call: async (route: string) => (route === 'GET /api/hosts' ? { hosts: routes } : []),
  } as unknown as Session
  let bundle: Awaited<ReturnType<Uploads['upload']>>
  const upload: Uploads['upload'] = async (_flags, pack) => {
    const imageOf = () => assert.fail('no service has an image')
    const packed = await pack(join(top, 'bundle'), { signal: t.signal, imageOf })
    const { digest, manifest } = packed
    paths = manifest.files.map(({ path }) => path)
    notes = packed.notes ?? []
    bundle = { ...manifest, digest }
    return bundle
  }
  const [member] = await (await readFileProject(cli, 'p2p.yaml', { job: true, ...flags })).members(session)
  const wanted = await member?.prepare({ session, upload, note: () => {} })
  assert.ok(wanted && bundle)
  return { ...wanted, manifest: bundle.manifest, stderr, paths, notes: notes.join('\n') }
}

test('a program with "exec" gets the network for its ports, and its secrets as variables unless it places them', async (t) => {
  const exec = { command: 'sleep', files: { key: '{secret:key}' } }
  const db = { path: '.', exec, ports: { sql: 0 }, secrets: { TOKEN: 'token', key: '/key' } }
  const { request, manifest } = await prepared(t, { services: { db } })
  assert.deepEqual([manifest.permissions?.net, request.granted?.net], [true, true])
  assert.deepEqual(manifest.exec?.env, { TOKEN: '{secret:TOKEN}' })
  assert.deepEqual(request.secrets, { TOKEN: 'shop/token', key: 'key' })
})

test("the path of a secret's file is not taken for a password", () => {
  assert.deepEqual(
    ['{file:key}', '{file:key}x'].map((value) => looksLikeSecret('PASSWORD', value)),
    [false, true],
  )
})

test('a placeholder names a secret of the environment', async (t) => {
  const web = { ...APP, env: { DATABASE_URL: 'postgres://shop:{secret:password}@db/shop' } }
  const { request } = await prepared(
    t,
    { services: { web }, environments: { staging: { shared: ['DATABASE_URL'] } } },
    { environment: 'staging' },
  )
  assert.deepEqual(request.secrets, { password: 'shop-staging/password' })
})

test('a command with a port and a volume, but no hosts, stops first on nodes of every release', async (t) => {
  const orderOf = async (keys: object) =>
    (await prepared(t, { services: { db: { ...APP, ports: { main: 0 }, ...keys } } })).manifest.update?.order
  assert.equal(await orderOf({ volumes: ['data'] }), 'stop-first')
  assert.equal(await orderOf({ volumes: ['data'], hosts: ['shop.example'] }), undefined)
  assert.equal(await orderOf({ volumes: ['data'], update: { order: 'start-first' } }), 'start-first')
  assert.equal(await orderOf({}), undefined)
})

test("an environment leaves out production's hosts, warns about its name, and does not adopt its service", async (t) => {
  const services = { web: { ...APP, name: 'site', hosts: ['shop.example'] } }
  const environments = { staging: {}, own: { services: { web: { name: 'copy', hosts: ['own.example'] } } } }
  const staging = await prepared(t, { services, environments }, { environment: 'staging' })
  assert.deepEqual([staging.adopts, staging.hosts], [false, []])
  assert.match(
    staging.stderr,
    /^warning: p2p\.yaml:6:\d+: services\.web: staging inherits "name".*\nwarning: Left out of staging: shop\.example\. /,
  )
  for (const flags of [{}, { environment: 'own' }]) {
    const { adopts, stderr, hosts } = await prepared(t, { services, environments }, flags)
    assert.deepEqual([adopts, stderr, hosts?.length], [true, '', 1])
  }
})

test('an environment that already serves an inherited host is refused, and production keeps its hosts', async (t) => {
  const file = { services: { web: { ...APP, hosts: ['Shop.example'] } }, environments: { staging: {}, prod: {} } }
  const servedBy = (service: string, environment: string) =>
    prepared(t, file, { environment }, {}, [{ host: 'shop.example', service }])

  await assert.rejects(
    servedBy('shop-staging-web', 'staging'),
    /shop-staging-web serves shop\.example, .* under environments\.staging\.services\.web\. .* p2p hosts remove shop\.example$/,
  )
  assert.deepEqual((await servedBy('shop-web', 'staging')).hosts, [])
  assert.equal((await servedBy('shop-prod-web', 'prod')).hosts?.length, 1)
})

test("an environment is refused if its data would go to production's backup destination", async (t) => {
  const environments = { staging: { backup: { keep: 3 } }, own: { backup: { to: '/other' } }, none: { backup: null } }
  const file = { services: { web: APP }, backup: { to: '/nas' }, environments }
  const refusal = /p2p\.yaml:\d+:\d+: staging would inherit "backup\.to", which is production's backup destination/
  await assert.rejects(prepared(t, file, { environment: 'staging' }), refusal)
  for (const flags of [{}, { environment: 'own' }, { environment: 'none' }])
    assert.equal((await prepared(t, file, flags)).stderr, '')
})

test('refuses an environment that removes a needed service or misspells one, with the line', async (t) => {
  const services = { web: { ...APP, uses: { db: 'db:sql' } }, db: { ...APP, ports: { sql: 0 } } }
  const environments = { staging: { services: { db: null, wbe: { count: 2 } } } }
  await assert.rejects(
    prepared(t, { services, environments }, { environment: 'staging' }),
    /p2p\.yaml:6:\d+: services\.web: it needs db, which staging removes.*\np2p\.yaml:17:\d+: services\.wbe: it needs "path"/,
  )
})

test('--healthy-for leaves out the jobs', async (t) => {
  const healthyMs = async (web: object) =>
    (await prepared(t, { services: { web } }, { healthyFor: '1s' })).request.healthy_ms
  assert.deepEqual([await healthyMs(APP), await healthyMs({ ...APP, cron: '@daily' })], [1_000, undefined])
})

test('"command" can be combined with the keys of "exec" that do not name a command', async (t) => {
  const files = { key: '{secret:key}' }
  const { manifest } = await prepared(t, { services: { web: { ...APP, exec: { files } } } })
  assert.deepEqual(manifest.exec?.files, files)
  assert.match(JSON.stringify(manifest.exec), /sleep/)
  const refused = (web: object) => prepared(t, { services: { web } })
  await assert.rejects(refused({ ...APP, exec: { args: ['a'] } }), /"command" replaces "exec.command" and "exec.args"/)
  await assert.rejects(refused({ path: '.', exec: { files } }), /"exec" needs a command/)
})

test('the same problem names keys and a line in a file, and flags on the command line', async (t) => {
  await assert.rejects(
    prepared(t, { services: { web: { ...APP, 'time-zone': 'UTC' } } }),
    /p2p\.yaml:6:\d+: services\.web: "time-zone" requires "cron"/,
  )
  await assert.rejects(deployBody({} as CliContext, { job: true, timeZone: 'UTC' }), /--time-zone requires --cron/)
})

test('a value that looks like a flag is quoted unchanged, and an override names the key', async (t) => {
  await assert.rejects(prepared(t, { services: { web: { ...APP, grant: '--count' } } }), /Invalid "grant" "--count"/)
  const file = join(temporaryDirectory(t), 'vars')
  writeFileSync(file, 'A=1\n')
  const { request, stderr } = await prepared(t, { services: { web: { ...APP, 'env-file': file, env: { A: 2 } } } })
  assert.deepEqual(request.env, { A: '2' })
  assert.match(stderr, /^A: "env" overrides /)
})

test('no site serves what the file names for another purpose, in any environment', async (t) => {
  const files = { 'env/live': 'A=1', 'env/test': 'A=2', 'api/notes.txt': '', 'tasks/clean': '', 'docs/a.txt': '' }
  const project = (web: object) => ({
    services: {
      web: { path: '.', hosts: ['shop.example'], 'env-file': 'env/live', files: ['.', 'docs'], ...web },
      api: { ...APP, path: 'api', 'env-file': 'env/live' },
      docs: { ...APP, path: 'docs' },
      job: { path: '.', command: 'sh ./tasks/clean && php index.php cron' },
    },
    environments: { staging: { services: { web: { 'env-file': 'env/test' } } } },
  })
  const site = await prepared(
    t,
    { ...project({ web: { files: '.' }, 'env-file': undefined }), env: { A: 'b' } },
    {},
    files,
  )
  assert.equal(site.request.env, undefined)
  assert.deepEqual(site.paths, ['docs/a.txt', 'notes.md'])
  const php = await prepared(t, project({}), {}, { ...files, 'index.php': '' })
  assert.deepEqual(
    php.paths.filter((path) => path.startsWith('env/')),
    [],
  )
  assert.match(php.notes, /Not served, .*: api, tasks\/clean\./)
  const start = { 'start.sh': '. env/live\nexec php \\\n  -S $HOST:$PORT' }
  const script = await prepared(t, project({ command: 'sh start.sh' }), {}, { ...files, ...start })
  assert.deepEqual(script.paths, ['docs/a.txt', 'env/live', 'notes.md', 'start.sh'])
  assert.match(script.notes, /Warning: PHP's web server runs without the router/)
})

test("PHP's web server gets the router in any command that has none", async (t) => {
  const lineOf = async (command: string) => {
    const { manifest, notes } = await prepared(t, { services: { web: { path: '.', command, ports: { http: 0 } } } })
    const line = manifest.exec?.args.join(' ').replace(/.*?; /, '')
    const limits = '-d upload_max_filesize=1G -d post_max_size=1G'
    return `${line?.replace('{folder}/.p2p/router.php', 'ROUTER').replace(limits, 'LIMITS')}${notes.includes('Warning') ? ' (warning)' : ''}`
  }
  assert.equal(await lineOf('php -d a="b c" -S $HOST:$PORT'), `php -d a="b c" -S $HOST:$PORT LIMITS 'ROUTER'`)
  assert.equal(await lineOf('php -c php.ini -S $HOST:$PORT'), `php -c php.ini -S $HOST:$PORT 'ROUTER'`)
  assert.equal(
    await lineOf('php -d post_max_size=4G -S $HOST:$PORT'),
    `php -d post_max_size=4G -S $HOST:$PORT -d upload_max_filesize=1G 'ROUTER'`,
  )
  assert.equal(
    await lineOf('php init && exec /usr/bin/php8.2 -S "$HOST:$PORT" -t web 2>&1 | cat'),
    `php init && exec /usr/bin/php8.2 -S "$HOST:$PORT" -t web LIMITS 'ROUTER' 2>&1 | cat`,
  )
  assert.equal(await lineOf('php -S $HOST:$PORT own.php'), 'php -S $HOST:$PORT own.php (warning)')
})

test("a program's volumes go into its folder or its home, and a wrong path is refused with its key", async (t) => {
  const packed = (keys: object) => prepared(t, { services: { web: { ...APP, ...keys } } }, {}, { 'media/logo': '' })
  const { manifest, request, notes } = await packed({ volumes: ['a:./media/', 'b:~', 'c'], scratch: ['tmp'] })
  assert.deepEqual([manifest.exec?.volumes, manifest.update], [{ media: 'a', '~': 'b' }, { order: 'stop-first' }])
  assert.deepEqual(Object.keys(request.volumes ?? {}), ['a', 'b', 'c'])
  assert.match(notes, /The files in media are copied into the volume a/)
  for (const path of ['../x', 'media/../../x', '.'])
    await assert.rejects(packed({ volumes: [`a:${path}`] }), /p2p\.yaml:6:5: .* is not inside the program's folder/)
  await assert.rejects(packed({ scratch: ['/tmp'] }), /p2p\.yaml:7:\d+: .*scratch\.0: must be a subfolder/)
  const refusals: [volumes: string[], message: RegExp][] = [
    [['a:/srv'], /Write a path in the program's folder/],
    [['a:~/.app'], /Write a path in the program's folder/],
    [['a:media:ro'], /cannot be read-only/],
    [['a:media/logo/x'], /has the file media\/logo/],
    [['a:media', 'b:media/'], /listed twice/],
    [['a:media', 'b:media/x'], /is inside media/],
  ]
  for (const [volumes, message] of refusals) await assert.rejects(packed({ volumes }), { key: 'volumes', message })
})

test('a framework that keeps its files in its home needs no volume', async (t) => {
  const files = { 'package.json': '{"dependencies":{"node-red":"5"}}', 'node_modules/node-red/package.json': '{}' }
  const { notes } = await prepared(t, { services: { web: { ...APP, hosts: ['shop.example'] } } }, {}, files)
  assert.doesNotMatch(notes, /needs a volume/)
})

test('a project file with another name is told to take a name that makes it one', async (t) => {
  const cli = { workingDirectory: temporaryDirectory(t) } as CliContext
  const find = (web: object): Promise<string[]> => {
    writeFileSync(join(cli.workingDirectory, 'r.yaml'), stringify({ name: 'shop', services: { web } }))
    return findComposeFiles(cli, 'r.yaml')
  }
  await assert.rejects(find(APP), /r\.yaml has the key "path" of a project file.*p2p\.r\.yaml/)
  assert.deepEqual(await find({ image: 'nginx', ports: ['80:80'] }), ['r.yaml'])
})

test('a known framework gets scratch folders, and is told which volumes it needs', async (t) => {
  const rails = {
    'config.ru': '',
    'bin/rails': '',
    'config/application.rb': '',
    'config/storage.yml': 'root: storage/',
  }
  const packed = (keys: object) => prepared(t, { services: { web: { path: '.', ...keys } } }, {}, rails)
  const { manifest, notes } = await packed({})
  assert.deepEqual(manifest.detectedScratch, ['tmp', 'tmp/pids', 'tmp/sockets', 'log'])
  assert.match(notes, /Warning: Rails needs a volume .*"volumes: \[storage:storage\]"/)
  const own = await packed({ volumes: ['files:tmp/storage', 'log:log'] })
  assert.deepEqual([own.manifest.detectedScratch, own.notes.includes('Warning')], [['tmp/pids', 'tmp/sockets'], false])
  assert.equal((await packed({ scratch: [] })).manifest.detectedScratch, undefined)
})

test('Next.js can write its cache, wherever its server looks for it', async (t) => {
  const scratchOf = async (files: Record<string, string>, web: object = APP) =>
    (await prepared(t, { services: { web } }, {}, files)).manifest.detectedScratch
  assert.deepEqual(await scratchOf({ '.next/BUILD_ID': 'a' }), ['.next/cache'])
  const standalone = { '.next/standalone/shop/server.js': '', '.next/static/a.js': '' }
  assert.deepEqual(await scratchOf(standalone, { path: '.' }), ['.next/cache', '.next/standalone/shop/.next/cache'])
})
