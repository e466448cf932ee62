import assert from 'node:assert/strict'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { stringify } from 'yaml'
import type { UnusedDirectory } from '../../../src/data/contract/unused-data.ts'
import { systemTools } from '../../../src/runtime/index.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startCluster } from '../support/cluster.ts'
import { eventually, makeHome, p2p, p2pRunner } from '../support/node-process.ts'

const APP = `printf 'SQLite format 3\\0account' | tee /tmp/notes.db >/var/tmp/more.db
echo written
trap exit TERM
sleep 3600 & wait`

const skip = (await systemTools()).bwrap === undefined && 'needs bubblewrap'

test("a restart sets aside the databases in a program's /tmp and /var/tmp", { skip }, async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const cluster = await startCluster(t, home, { workers: {} })
  const run = p2pRunner({ cwd })
  await run('login', '--credential-file', cluster.operatorFile)

  const web = { path: '.', build: 'true', command: 'sh app.sh', 'healthy-for': '0s' }
  await writeFolder(join(cwd, 'shop'), { 'app.sh': APP, 'p2p.yaml': stringify({ name: 'shop', services: { web } }) })
  await run('deploy', 'shop', '--yes')
  await eventually(
    () => run('logs', 'shop-web'),
    (text) => text.includes('written'),
  )
  await run('restart', 'shop-web')

  const fileOf = ({ path }: UnusedDirectory): string => join(path, 'files/.p2p-temporary/tmp/notes.db')
  const list = async (): Promise<string[]> => JSON.parse(await run('data', 'shop-web', '-o', 'json')).copies.map(fileOf)
  const files = await eventually(list, (all) => all.some(existsSync))
  assert.match(readFileSync(files.find(existsSync) as string, 'utf8'), /account$/)

  const why = async (): Promise<string> => (await p2p(['why', 'shop-web'], { cwd })).stdout
  assert.match(await eventually(why, (text) => text.includes(' /tmp/notes.db')), / \/var\/tmp\/more\.db/)
})
