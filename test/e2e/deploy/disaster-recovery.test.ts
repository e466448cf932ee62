/* Runs the commands of docs/reference/recovery.md as they appear on the page. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import * as fs from 'node:fs'
import { dirname, join } from 'node:path'
import { describe, test, type TestContext } from 'node:test'
import { promisify } from 'node:util'
import { RESTIC } from '../../../scripts/parts.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { cheapRestic } from '../support/cheap-restic.ts'
import { isLeftOut } from '../support/left-out.ts'
import { eventually, freePort, makeHome, P2P, p2pRunner, startNode } from '../support/node-process.ts'
import { POSTGRES_PROGRAM } from '../support/server-programs.ts'

const page = fs.readFileSync(join(import.meta.dirname, '../../../docs/reference/recovery.md'), 'utf8')
const START = 'p2p --config config/coordinator.yaml'
const AS_POSTGRES = process.getuid?.() === 0 ? 'runuser -u postgres --' : ''
const PSQL = 'PGPASSWORD=$(cat "$PASSWORD") psql -U postgres -h "$PGDATA" -qAt'
const execute = promisify(execFile)

/** Returns the code blocks under a heading. */
function blocksOf(heading: string): string[] {
  const section = page.split(/^## /m).find((text) => text.startsWith(`${heading}\n`)) ?? ''
  const blocks = [...section.matchAll(/^```\w+\n([^]*?)^```$/gm)].map(([, text = '']) => text)
  assert.ok(blocks.length > 0, `the page has code under "${heading}"`)
  return blocks
}

function writeShop(folder: string, to: string): void {
  const { 'manifest.json': manifest, 'start.sh': start } = POSTGRES_PROGRAM
  const files = {
    'db/manifest.json': manifest.replace('5432', '0'),
    'db/start.sh': start.replace('initdb', 'initdb --no-sync'),
    'web/package.json': '{"name":"shop","version":"1.0.0"}',
    'web/app.sh': 'touch "$DATA/state"; exec sleep 3600',
    'p2p.yaml': `name: shop
x-all: &all { count: 1, healthy-for: 0s, deadline: 2m, label: { role: worker } }
services:
  db: { <<: *all, path: db, grant: [net], secrets: { password: password } }
  web: { <<: *all, path: web, command: sleep 3600, volumes: [uploads], env: { UPLOADS: "{volume:uploads}" } }
  # Its name comes first, so it is restored before the database that it waits for.
  app: { <<: *all, path: web, command: sh app.sh, after: [db], env: { DATA: "{data}" } }
backup: { to: "${to}", cron: "0 0 29 2 *", continuous: false }
`,
    '../blog/p2p.yaml': `name: blog
services:
  db: { count: 1, healthy-for: 0s, label: { role: worker }, path: ../shop/db, grant: [net], secrets: { password: /shop/password } }
`,
  }
  for (const [path, content] of Object.entries(files)) {
    fs.mkdirSync(dirname(join(folder, path)), { recursive: true })
    fs.writeFileSync(join(folder, path), content, { mode: 0o755 })
  }
}

/** Creates machines that have nothing but the coordinator's config file, the application's source and what is in `safe`. */
async function newMachines(t: TestContext, safe: string, to = join(safe, 'nas'), settings: object = {}) {
  const home = makeHome(t)
  const cwd = home.directory
  const port = await freePort()
  const local = { bind_address: '127.0.0.1', rate_limit_enabled: false }
  const config = home.config('coordinator', {
    ...local,
    coordinator_mode: true,
    port,
    plot_file: 'dist/services/plot',
    ...settings,
  })
  writeShop(join(cwd, 'shop'), to)
  const run = p2pRunner({ cwd })
  const PATH = `${cheapRestic(t, RESTIC.oldest)}:${process.env['PATH']}:/usr/lib/postgresql/15/bin`
  const env: Record<string, string> = { PATH, XDG_CONFIG_HOME: join(cwd, 'xdg'), HOME: cwd }
  const startCoordinator = async () => {
    const node = startNode(t, config, { cwd, env })
    await node.ready()
    return node
  }
  const passwordOf = (name: string): string =>
    new RegExp(`${name}\n[^]*?Password:? +(\\S+)`).exec(fs.readFileSync(join(safe, 'shop-keys.txt'), 'utf8'))?.[1] ?? ''
  const shell = async (line: string, input = ''): Promise<string> => {
    const script = `p2p() { "${process.execPath}" "${P2P}" "$@"; }; exec 2>&1; ${line}`
    const running = execute('bash', ['-o', 'pipefail', '-c', script], { cwd, env })
    // A command may exit without reading its input.
    running.child.stdin?.on('error', () => {}).end(input)
    const { stdout } = await running.catch((error: { stdout: string }) => assert.fail(`${line}\n${error.stdout}`))
    if (process.env['P2P_TUTORIAL_OUTPUT']) console.log(`$ ${line}\n${stdout}`)
    return stdout
  }
  return {
    cwd,
    env,
    run,
    shell,
    startCoordinator,
    logIn: () => run('login', '--credential-file', 'data/coordinator/operator.json'),
    async addWorker(nodeId: string, invitation: string) {
      const values = { ...local, port: await freePort(), coordinator_addresses: [`127.0.0.1:${port}`] }
      const token = /P2P1-[\w-]+/.exec(invitation)?.[0] ?? ''
      const own = makeHome(t)
      const node = startNode(t, own.config(nodeId, values), { env: { PATH, P2P_JOIN_TOKEN: token } })
      await node.event('joined')
      return { stop: () => node.stop(), stateDirectory: join(own.directory, 'data', nodeId) }
    },
    /** Runs a block of the guide, and types what its reader would. @returns the output */
    async follow(block = '', recoveryKey = ''): Promise<string> {
      let output = ''
      for (const line of block.trim().split('\n')) {
        const name = /shop[-_](?:app|db|volumes)/.exec(line)?.[0]
        const typed = line
          .replace('/media/usb', safe)
          .replace('/mnt/nas', join(safe, 'nas'))
          .replace('P2PR-…', recoveryKey)
          .replace('…', () => passwordOf(name ?? ''))
          .replaceAll('sudo -u postgres', AS_POSTGRES)
        if (/^(?:export|unset) /.test(typed))
          for (const [, key = '', value = ''] of typed.matchAll(/ (\w+)=?(\S*)/g)) env[key] = value
        else if (typed === START) await startCoordinator()
        else if (!typed.startsWith('p2p secrets set')) output += await shell(typed)
        else output += await shell(typed, name ? passwordOf(name) : `password in ${cwd}`)
      }
      return output
    },
    /** Returns what the running application has in its database and its volume. */
    async contents(): Promise<string> {
      const orders = await run('exec', 'shop-db', '--', 'sh', '-c', `${PSQL} -d shop -c 'table orders'`)
      return orders + (await run('exec', 'shop-web', '--', 'sh', '-c', 'cat "$UPLOADS/a"'))
    },
  }
}

const missing = ['restic 0.14', 'nginx, mosquitto, gunicorn, postgres'].find(isLeftOut)

describe('the guides to recovery', { concurrency: true }, () => {
  test('the guide to losing every machine', { skip: missing && `needs ${missing}` }, async (t) => {
    const safe = temporaryDirectory(t)
    const lost = await newMachines(t, safe, 'node:coordinator')
    const coordinator = await lost.startCoordinator()
    const { recoveryKey } = await coordinator.event('vault-created')
    await lost.logIn()
    const worker = await lost.addWorker('worker-1', await lost.shell('p2p token create'))
    await lost.shell('p2p secrets set shop/password && p2p deploy shop', 'first password')
    await eventually(
      () => lost.run('backups', 'run', 'shop-app').catch(() => undefined),
      (output) => output !== undefined,
    )
    await lost.follow(blocksOf('Prepare')[0])
    // The coordinator's backup knows nothing of these backups.
    const fill = `${PSQL} -c 'create database shop' -c '\\c shop' -c 'create table orders as select 42'`
    await lost.run('exec', 'shop-db', '--', 'sh', '-c', fill)
    await lost.run('exec', 'shop-web', '--', 'sh', '-c', 'echo picture >"$UPLOADS/a"')
    await lost.run('backups', 'run', 'shop')
    // Nor of this database.
    await lost.run('backups', 'default', '--to', 'node:coordinator')
    assert.match(await lost.shell('p2p deploy blog'), /blog-db will be backed up continuously to node:coordinator/)
    await eventually(
      () => lost.shell('p2p backups blog-db'),
      (output) => output.includes('postgres-copy'),
    )
    await lost.run('exec', 'blog-db', '--', 'sh', '-c', `${PSQL} -c 'create table posts as select 7'`)
    await lost.run('backups', 'blog-db', '--scan')
    await Promise.all([worker.stop(), coordinator.stop()])
    fs.renameSync(join(lost.cwd, 'data/coordinator/service-backups'), join(safe, 'nas'))

    // A recovery waits for the lost nodes, so they run together, each with its own copy of what was saved.
    const recoveries: Promise<void>[] = []
    const recover = (title: string, steps: (machines: typeof lost, own: TestContext) => Promise<void>): void => {
      const recovery = t.test(title, async (own) => {
        const copy = temporaryDirectory(own)
        fs.cpSync(safe, copy, { recursive: true })
        await steps(await newMachines(own, copy), own)
      })
      recoveries.push(recovery)
    }

    recover("with the coordinator's backup", async (machines) => {
      const [restoreCoordinator, restoreData, restoreNewer] = blocksOf("With the coordinator's backup")
      await machines.addWorker('worker-2', await machines.follow(restoreCoordinator, recoveryKey))
      const output = await machines.follow(restoreData)
      assert.match(output, /Restored shop-db on worker-2 from backup/)
      assert.match(output, /Make sure that worker-1 is switched off/)
      assert.equal(await machines.contents(), '42\npicture\n')
      assert.match(await machines.follow(restoreNewer), /Restored blog-db on worker-2/)
      assert.equal(await machines.run('exec', 'blog-db', '--', 'sh', '-c', `${PSQL} -c 'table posts'`), '7\n')
    })

    recover("with the coordinator's backup and another build", async (machines) => {
      const [restoreCoordinator, deploy] = blocksOf("With the coordinator's backup")
      for (const folder of ['db', 'web']) fs.writeFileSync(join(machines.cwd, 'shop', folder, 'build'), '2')
      await machines.addWorker('worker-2', await machines.follow(restoreCoordinator, recoveryKey))
      const file = join(machines.cwd, 'shop/p2p.yaml')
      const release = `release: 'cat "$UPLOADS/a" >>"$UPLOADS/released"', volumes:`
      fs.writeFileSync(file, fs.readFileSync(file, 'utf8').replace('volumes:', release))
      await machines.follow(deploy)
      assert.equal(await machines.run('exec', 'shop-web', '--', 'sh', '-c', 'cat "$UPLOADS/released"'), 'picture\n')
      assert.equal(await machines.contents(), '42\npicture\n')
    })

    recover('with only the keys', async (machines) => {
      const [deploy, restore] = blocksOf('With only the keys')
      await machines.startCoordinator()
      await machines.logIn()
      await machines.addWorker('worker-2', await machines.shell('p2p token create'))
      await assert.rejects(machines.follow(deploy), /has a different key/)
      await assert.rejects(machines.shell('p2p backups set shop --to /x --key-secret old-key'), /Name one of/)
      await machines.follow(restore?.replaceAll('shop-db', 'shop-app').split('\n', 2).join('\n'))
      // shop-web has all of its data in a volume, which is restored.
      assert.doesNotMatch(await machines.follow(restore), /no known backup/)
      assert.equal(await machines.contents(), '42\npicture\n')
    })

    recover('with restic alone', async (machines, own) => {
      const server = temporaryDirectory(own)
      fs.chmodSync(server, 0o777)
      Object.assign(machines.env, { PGDATA: join(server, 'main'), PGHOST: server, PGUSER: 'postgres' })
      await machines.follow(blocksOf('With restic alone')[0])
      await machines.shell(`echo 'local all all trust' >"$PGDATA/pg_hba.conf"`)
      await machines.shell(`${AS_POSTGRES} pg_ctl start -l ${server}/log -o "-h '' -k ${server}"`)
      try {
        const contents = await machines.shell(`psql -XAt -d shop -c 'table orders' && cat shop-files/uploads/a`)
        assert.equal(contents, '42\npicture\n')
      } finally {
        await machines.shell(`${AS_POSTGRES} pg_ctl stop -m immediate`)
      }
    })

    await Promise.all(recoveries)
  })

  test('the guide to a backup on a node', async (t) => {
    const safe = temporaryDirectory(t)
    const machines = await newMachines(t, safe, undefined, { backup: { every: '6h', to: 'node:worker-1' } })
    const coordinator = await machines.startCoordinator()
    const { recoveryKey } = await coordinator.event('vault-created')
    await machines.logIn()
    // These make the vault larger than one chunk.
    for (const name of ['a', 'b', 'c'])
      await machines.shell(`p2p secrets set ${name}`, randomBytes(45_000).toString('base64'))
    const worker = await machines.addWorker('worker-1', await machines.shell('p2p token create'))
    await eventually(
      () => machines.shell('p2p status -o json'),
      (status) => status.includes('"last_good"'),
    )
    await coordinator.stop()
    for (const lost of ['data', 'dist']) fs.rmSync(join(machines.cwd, lost), { recursive: true })
    await assert.rejects(
      machines.shell(`P2P_RECOVERY_KEY=${recoveryKey} p2p storage restore --config config/coordinator.yaml`),
      /Copy coordinator-backups from the state directory of worker-1/,
    )
    fs.cpSync(join(worker.stateDirectory, 'coordinator-backups'), join(safe, 'coordinator-backups'), {
      recursive: true,
    })
    await machines.follow(blocksOf('From a backup on a node')[0], recoveryKey)
    assert.match(await machines.shell('p2p secrets list'), /^c +1 /m)
    await eventually(
      () => machines.shell('p2p nodes'),
      (nodes) => /^worker-1 .*alive/m.test(nodes),
    )
  })
})
