/*
 * Uploads a second through `files.local`, where each is confirmed once it is on disk, against Garage's own port, which does not wait for that.
 * The nodes share one machine and one disk.
 *   node --conditions=source bench/bucket-uploads.ts [--rounds 5] [--seconds 1]
 */
import './support/prepare.ts'
import { randomBytes, randomUUID } from 'node:crypto'
import { mkdirSync, writeFileSync } from 'node:fs'
import { loadavg } from 'node:os'
import { dirname, join } from 'node:path'
import { parseArgs } from 'node:util'
import { GARAGE } from '../scripts/parts.ts'
import type { ApiDeploymentStatus } from '../src/api/types.ts'
import { S3Connection, textOf } from '../src/buckets/agent/objects/s3-connection.ts'
import { systemClock } from '../src/platform/index.ts'
import { startCluster } from '../test/e2e/support/cluster.ts'
import { getJson, signIn } from '../test/e2e/support/node-api.ts'
import { makeHome, p2pRunner } from '../test/e2e/support/node-process.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { spread } from './support/spread.ts'

const { values: flags } = parseArgs({
  options: { rounds: { type: 'string', default: '5' }, seconds: { type: 'string', default: '1' } },
})
const LOADS = [
  { clients: 1, sizeBytes: 100_000 },
  { clients: 16, sizeBytes: 100_000 },
  // Garage keeps these in its index, and so syncs nothing at all by itself.
  { clients: 1, sizeBytes: 1_000 },
  { clients: 16, sizeBytes: 1_000 },
]
const APP = `if (process.argv[2]) console.log(JSON.stringify([process.env.AWS_ENDPOINT, process.env.AWS_SECRET_ACCESS_KEY]))
else require('http').createServer((_, response) => response.end()).listen(process.env.PORT)`

await withCleanup(async (cleanup) => {
  const home = makeHome(cleanup)
  const cwd = join(home.directory, 'shop')
  mkdirSync(join(cwd, 'app'), { recursive: true })
  writeFileSync(join(cwd, 'app/server.cjs'), APP)

  const env = { PATH: `${dirname(GARAGE)}:${process.env['PATH']}` }
  const cluster = await startCluster(cleanup, home, { workers: { b: {}, c: {} }, start: { env } })
  const run = p2pRunner({ cwd })
  await run('login', '--credential-file', cluster.operatorFile)
  const login = { ...(await signIn(cluster.url, cluster.operatorFile)), url: cluster.url }

  for (const copies of [1, 3]) {
    const common = { 'healthy-for': '0s' }
    const files = { ...common, bucket: 'private', copies, backup: false, ...(copies === 1 && { label: { node: 'b' } }) }
    const web = { ...common, path: 'app', command: 'node server.cjs', s3: 'files.local', label: { node: 'b' } }
    writeFileSync(join(cwd, 'p2p.yaml'), JSON.stringify({ name: 'shop', services: { files, web } }))
    await run('deploy', '--yes')

    const printed = await run('exec', 'shop-web', '--', 'node', 'server.cjs', 'print')
    const [endpoint, secret] = JSON.parse(printed) as [string, string]
    const { instances } = await getJson<ApiDeploymentStatus>(login, '/api/deployments/shop-files')
    const ownPort = instances.find((instance) => instance.node_id === 'b')?.ports?.['s3'] ?? 0

    for (const load of LOADS) {
      const synced: number[] = []
      const direct: number[] = []
      for (let round = 0; round < Number(flags.rounds); round++) {
        synced.push(await uploadRate({ port: Number(new URL(endpoint).port), secret }, load))
        direct.push(await uploadRate({ port: ownPort, secret }, load))
      }

      const ratios = synced.map((rate, round) => rate / (direct[round] ?? 0))
      console.log(
        `Copies: ${copies}, clients: ${load.clients}, bytes: ${load.sizeBytes}. Uploads a second: ${spread(synced, 0)}, against ${spread(direct, 0)}. Ratio: ${spread(ratios, 2)}, at load ${loadavg()[0]?.toFixed(1)}`,
      )
    }
  }
})

async function uploadRate(server: { port: number; secret: string }, load: (typeof LOADS)[number]): Promise<number> {
  using connection = new S3Connection(systemClock, server, new AbortController().signal)
  const beganMs = performance.now()
  const endMs = beganMs + 1_000 * Number(flags.seconds)
  let count = 0

  const clients = Array.from({ length: load.clients }, async () => {
    for (; performance.now() < endMs; count++) {
      const body = { sizeBytes: load.sizeBytes, content: [randomBytes(load.sizeBytes)] }
      await textOf(await connection.send({ method: 'PUT', key: randomUUID(), body }))
    }
  })
  await Promise.all(clients)
  return (1_000 * count) / (performance.now() - beganMs)
}
