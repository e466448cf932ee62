/* A container from an image writes beside its volumes, and to a file that its Compose file mounts. */
import { busyboxImage, NO_ENGINE, startEngine } from '../support/engine.ts'
import assert from 'node:assert/strict'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { stringify } from 'yaml'
import type { UnusedDirectory } from '../../../src/data/contract/unused-data.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startCluster } from '../support/cluster.ts'
import { eventually, makeHome, p2pRunner } from '../support/node-process.ts'
import { pushImage, startRegistry } from '../support/registry.ts'

test('the files of a container from an image', { skip: NO_ENGINE }, async (t) => {
  const engine = await startEngine()
  const home = makeHome(t)
  const cwd = home.directory
  const registry = await startRegistry(t, cwd)
  const { config, layers } = await busyboxImage()
  await pushImage(`${registry}/base`, '1', { config: JSON.parse(config), layers })

  const env = { DOCKER_HOST: `unix://${engine.socketPath}` }
  const cluster = await startCluster(t, home, { config: { container_engine: env.DOCKER_HOST }, workers: {} })
  const run = p2pRunner({ cwd, env })
  await run('login', '--credential-file', cluster.operatorFile)

  const web = {
    image: `${registry}/base:1`,
    command: ['sh', '-c', 'trap exit TERM; sleep 3600 & wait'],
    volumes: ['./state.txt:/app/state.txt', './app.conf:/etc/app.conf'],
  }
  const file = stringify({ name: 'shop', services: { web } })
  await writeFolder(cwd, { 'shop/compose.yaml': file, 'shop/state.txt': 'deployed\n', 'shop/app.conf': 'a' })
  await run('deploy', 'shop', '--yes', '--healthy-for', '0s', '--grant', 'net')

  const shell = (line: string): Promise<string> => run('exec', 'shop-web', '--', 'sh', '-ec', line)
  const write = (text: string): Promise<string> =>
    shell(`mkdir -p /srv/uploads; echo ${text} >/srv/uploads/a; echo ${text} >/app/state.txt`)
  const requireSetAside = async (text: string): Promise<void> => {
    const holds = (path: string): boolean => existsSync(path) && readFileSync(path, 'utf8') === `${text}\n`
    const hasText = ({ path }: UnusedDirectory): boolean =>
      holds(join(path, 'files/srv/uploads/a')) && holds(join(path, 'others/app/state.txt'))
    const list = async (): Promise<UnusedDirectory[]> => JSON.parse(await run('data', 'shop-web', '-o', 'json')).copies

    const sets = await eventually(list, (all) => all.some(hasText))
    assert.ok(sets.every(({ path }) => !existsSync(join(path, 'others/etc/app.conf'))))
  }

  await t.test('a restart sets them aside, with the mounted files that have changed', async () => {
    await write('one')
    await run('restart', 'shop-web')
    await requireSetAside('one')
    assert.equal(await shell('cat /app/state.txt'), 'deployed\n')
  })

  await t.test('they outlive the crash of their node', async () => {
    await write('two')
    const node = cluster.nodes['coordinator-1']
    node?.kill('SIGKILL')
    await node?.exited
    await eventually(
      async () => engine.docker('ps', '--quiet', '--filter', 'name=shop-web'),
      (ids) => ids === '',
    )

    await cluster.launch('coordinator-1').ready()
    await requireSetAside('two')
  })

  await t.test('p2p data keep gives the uploads a volume', async () => {
    await run('restart', 'shop-web')
    await write('three')
    await run('data', 'keep', 'shop-web')
    await run('restart', 'shop-web')
    assert.equal(await shell('cat /srv/uploads/a'), 'three\n')
  })
})
