/* An app writes a database and uploads beside its code, as a container and as a program. */
import { busyboxImage, NO_ENGINE, startEngine } from '../support/engine.ts'
import assert from 'node:assert/strict'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { test } from 'node:test'
import { chromium } from 'playwright-core'
import { stringify } from 'yaml'
import type { UnusedDirectory } from '../../../src/data/contract/unused-data.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { BROWSER_FLAGS, chromiumPath } from '../support/browser.ts'
import { startCluster } from '../support/cluster.ts'
import { eventually, makeHome, p2p, p2pRunner } from '../support/node-process.ts'
import { pushImage, startRegistry } from '../support/registry.ts'

/** It refuses to start with an upload named `poison`. */
const APP = 'test -e uploads/poison && exit 1\ntrap exit TERM\nsleep 3600 & wait\n'
/** Without a check, the app would count as healthy until a busy node has noticed its exit. */
const HEALTH = { kind: 'script', command: 'sh', args: ['-c', '! test -e uploads/poison'], timeoutMs: 30_000 }

test('data outside volumes', { skip: NO_ENGINE, concurrency: true }, async (t) => {
  const engine = await startEngine()
  const home = makeHome(t)
  const cwd = home.directory
  const registry = await startRegistry(t, cwd)
  const { config, layers } = await busyboxImage()
  await pushImage(`${registry}/base`, '1', { config: JSON.parse(config), layers })

  const settings = { container_engine: `unix://${engine.socketPath}`, rate_limit_enabled: false }
  const cluster = await startCluster(t, home, { config: settings, workers: {} })
  const run = p2pRunner({ cwd, includesStderr: true })
  const outputOf = p2pRunner({ cwd })
  await run('login', '--credential-file', cluster.operatorFile)

  const database = new DatabaseSync(join(cwd, 'seed'))
  database.exec('create table notes (text)')
  database.close()
  const seed = readFileSync(join(cwd, 'seed')).toString('base64')

  const forms = {
    container: {
      Dockerfile: `FROM ${registry}/base:1\nCOPY --chown=7:7 . /app\nWORKDIR /app\nUSER 7\nCMD ["sh", "app.sh"]\n`,
    },
    program: { 'package.json': JSON.stringify({ name: 'app', scripts: { start: 'sh app.sh' } }) },
  }

  // The forms wait together, and share the crash of their node.
  const started = Object.entries(forms).map(async ([name, files]) => {
    const service = `${name}-app`
    const shell = (line: string): Promise<string> => outputOf('exec', service, '--', 'sh', '-ec', line)
    const read = (): Promise<string> => shell('tail -c 4 notes; cat uploads/a/page.html uploads/default version')
    const write = (text: string): Promise<string> =>
      shell(`umask 077; mkdir -p uploads/a; echo ${text} >uploads/a/page.html; (base64 -d seed; echo ${text}) >notes`)

    const deploy = (version: string, keys: object = {}): Promise<string> => {
      const own = name === 'program' && { command: 'sh app.sh' }
      const app = { path: '.', build: true, grant: ['net'], health: HEALTH, 'healthy-for': '0s', ...own, ...keys }
      writeFileSync(join(cwd, name, 'version'), version)
      writeFileSync(join(cwd, name, 'p2p.yaml'), stringify({ name, services: { app } }))
      return run('deploy', name, '--yes')
    }

    /** @param isCopied whether the files are also in a volume, or in one that was undone. Only then may they expire */
    const idOfSetAside = async (text: string, { isCopied = false } = {}): Promise<string> => {
      const hasText = ({ path }: UnusedDirectory): boolean => {
        const file = join(path, 'files', name === 'container' ? 'app' : '', 'notes')
        return existsSync(file) && readFileSync(file, 'latin1').endsWith(`${text}\n`)
      }
      const list = async (): Promise<UnusedDirectory[]> =>
        JSON.parse(await outputOf('data', service, '-o', 'json')).copies
      const found = (await eventually(list, (all) => all.some(hasText))).find(hasText)
      assert.ok(found)
      assert.equal(found.expires_ms !== undefined, isCopied)
      return found.id
    }

    await writeFolder(join(cwd, name), { ...files, seed, 'app.sh': APP, 'uploads/default': 'shipped\n', counter: '1' })
    await deploy('v1', { release: 'test -e notes || (base64 -d seed; echo release) >notes' })

    await t.test(`the database that the release command of a ${name} has created is set aside`, async () => {
      await idOfSetAside('release')

      const why = async (): Promise<string> => (await p2p(['why', service], { cwd })).stdout
      await eventually(why, (text) => text.includes('The release command left'))
    })

    await t.test(`a restart sets aside what a ${name} has just written, and that is a problem`, async () => {
      await write('one')
      await run('restart', service)
      const id = await idOfSetAside('one')

      const why = async (): Promise<string> => (await p2p(['why', service], { cwd })).stdout
      assert.match(await eventually(why, (text) => text.includes(id)), /SQLite database \S*notes/)
      assert.match((await p2p(['data', 'restore', service, id, '--yes'], { cwd })).stderr, /p2p data keep/)
    })

    return { name, service, shell, read, write, deploy, idOfSetAside }
  })
  const apps = await Promise.all(started)

  await t.test('the files of a container and of a program outlive the crash of their node', async () => {
    for (const { write } of apps) await write('two')
    const node = cluster.nodes['coordinator-1']
    node?.kill('SIGKILL')
    await node?.exited
    await eventually(
      async () => engine.docker('ps', '--quiet', '--filter', 'name=container-app'),
      (ids) => ids === '',
    )

    await cluster.launch('coordinator-1').ready()
    for (const { service, idOfSetAside } of apps) {
      await idOfSetAside('two')
      await run('restart', service)
    }
  })

  const continued = apps.map(async ({ name, service, shell, read, write, deploy, idOfSetAside }) => {
    await t.test(`a ${name} that does not start with its new volumes runs again without them`, async () => {
      await write('bad')
      await shell('touch uploads/poison')
      const { code, stderr } = await p2p(['data', 'keep', service], { cwd })

      assert.equal(code, 1, stderr)
      assert.match(stderr, /has its previous volumes/)
      assert.equal(await shell('ls uploads'), 'default\n')
      await idOfSetAside('bad', { isCopied: true })
    })

    await t.test(`the kept files of a ${name} survive a deploy, which still replaces the code`, async () => {
      await write('new')
      assert.match(await run('data', 'keep', service), /keeps \S*notes in the volume/)
      assert.equal(await read(), 'new\nnew\nshipped\nv1')

      await write('end')
      await deploy('v2', { keep: { counter: 'counts' }, release: 'echo 2 >>counter' })
      assert.equal(await read(), 'end\nend\nshipped\nv2')
      assert.equal(await shell('cat counter'), '12\n')
    })

    await t.test(`the volumes of a ${name} survive a rollback and its removal`, async () => {
      await run('rollback', name, '1', '--yes')
      assert.equal(await read(), 'end\nend\nshipped\nv1')

      await run('remove', name, '--yes')
      await deploy('v2')
      assert.equal(await read(), 'end\nend\nshipped\nv2')
    })

    await t.test(`files that a ${name} left earlier replace those in its volumes`, async () => {
      await run('data', 'keep', service, '--from', await idOfSetAside('one'))
      assert.equal(await read(), 'one\none\nshipped\nv2')
    })
  })
  await Promise.all(continued)

  await t.test('the dashboard moves the data of a running instance with one button', async () => {
    const shell = (line: string) => p2p(['exec', 'container-app', '--', 'sh', '-ec', line], { cwd })
    await shell('mkdir store; base64 -d seed >store/orders')

    const browser = await chromium.launch({ executablePath: chromiumPath(), args: BROWSER_FLAGS })
    t.after(() => browser.close())
    const page = await browser.newPage({ ignoreHTTPSErrors: true })
    page.setDefaultTimeout(180_000)
    await page.goto((await outputOf('login', '--link')).trim())
    await page.getByRole('navigation').first().waitFor()
    await page.goto(new URL('/dashboard/services/container-app', page.url()).href)

    await page.getByRole('button', { name: 'Move into a volume…' }).first().click()
    await page.getByRole('dialog').getByRole('button', { name: 'Move into a volume' }).click()
    await eventually(
      () => outputOf('operations', '-o', 'json'),
      (text) => text.includes('keeps /app/store in'),
    )

    await run('restart', 'container-app')
    assert.equal((await shell('ls store')).stdout, 'orders\n')
  })

  await t.test('the files of instances on two nodes are merged, unless they conflict', async () => {
    await (await cluster.addWorker('worker-1', {})).event('joined')
    const app = { path: '.', build: true, grant: ['net'], command: 'sh app.sh', health: { kind: 'none' }, count: 2 }
    const services = { app: { ...app, 'healthy-for': '0s' } }
    writeFileSync(join(cwd, 'program', 'p2p.yaml'), stringify({ name: 'pair', services }))
    await run('deploy', 'program', '--yes')

    const shell = (node: string, line: string) => outputOf('exec', 'pair-app', '--node', node, '--', 'sh', '-ec', line)
    await shell('worker-1', 'touch uploads/photo; echo one >uploads/same')
    await shell('coordinator-1', 'mkdir media; echo reel >media/film; touch uploads/scan; echo two >uploads/same')
    const refused = await p2p(['data', 'keep', 'pair-app'], { cwd })
    assert.match(refused.stderr, /different content in uploads\/same\. Nothing has changed/)

    // It fails if the instance has been restarted.
    await shell('coordinator-1', 'rm uploads/same')
    assert.match(await run('data', 'keep', 'pair-app'), /pair will not survive the loss of that machine/)

    const listed = await outputOf('exec', 'pair-app', '--', 'sh', '-c', 'echo media/* uploads/*')
    assert.equal(listed, 'media/film uploads/default uploads/photo uploads/same uploads/scan\n')
    assert.match(await run('restart', 'pair-app'), /2 of 2/)
  })
})
