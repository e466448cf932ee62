/* Runs the peers of bench/workflows.ts, each in a plain Node.js process that connects straight to PostgreSQL. */
import { execFile } from 'node:child_process'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'

const PACKAGES = ['@dbos-inc/dbos-sdk@5.3.0', 'graphile-worker@0.18.1', 'pg-boss@12.40.0']
const FOLDER = join(import.meta.dirname, '../../node_modules/.cache/task-peers')

/** Each defines `measure(count)`, which returns how many milliseconds that many took. It first runs once to warm up. */
const PEERS = {
  /** Calls its workflows directly, which is faster than its queues. */
  dbos: `import { DBOS } from '@dbos-inc/dbos-sdk'
const run = DBOS.registerWorkflow(async () => {
  for (const name of ['a', 'b', 'c']) await DBOS.runStep(async () => 1, { name })
}, { name: 'run' })
DBOS.setConfig({ name: 'bench', systemDatabaseUrl: url, logLevel: 'error' })
await DBOS.launch()
async function measure(count) {
  const startedMs = performance.now()
  await Promise.all(Array.from({ length: atOnce }, async () => { while (count-- > 0) await run() }))
  return performance.now() - startedMs
}`,
  /** A batch succeeds or fails as a whole, and its completed jobs are kept. */
  'pg-boss': `import { PgBoss } from 'pg-boss'
const boss = await new PgBoss(url).start()
await boss.createQueue('empty')
async function measure(count) {
  await boss.insert('empty', Array.from({ length: count }, (_, n) => ({ data: { n } })))
  await boss.getDb().executeSql('ANALYZE pgboss.job')
  const startedMs = performance.now()
  for (let jobs; (jobs = await boss.fetch('empty', { batchSize: atOnce })).length > 0; )
    await boss.complete('empty', jobs.map(({ id }) => id))
  return performance.now() - startedMs
}`,
  /** With its batching turned on. It deletes a job that has succeeded. */
  graphile: `import { Logger, makeWorkerUtils, run } from 'graphile-worker'
const options = { connectionString: url, logger: new Logger(() => () => {}) }
const utils = await makeWorkerUtils(options)
await utils.migrate()
async function measure(count) {
  await utils.addJobs(Array.from({ length: count }, (_, n) => ({ identifier: 'empty', payload: { n } })))
  const done = Promise.withResolvers()
  let startedMs
  const empty = () => { startedMs ??= performance.now(); if (--count === 0) done.resolve(performance.now() - startedMs) }
  const worker = { concurrentJobs: atOnce, localQueue: { size: 500 }, completeJobBatchDelay: 0, failJobBatchDelay: 0 }
  const runner = await run({ ...options, taskList: { empty }, preset: { worker } })
  return done.promise.finally(() => runner.stop())
}`,
}

/** @returns how many workflows or jobs the peer runs a second */
export async function peerRate(peer: keyof typeof PEERS, url: string, count: number, atOnce: number): Promise<number> {
  const run = promisify(execFile)
  if (!existsSync(join(FOLDER, 'package-lock.json'))) {
    mkdirSync(FOLDER, { recursive: true })
    writeFileSync(join(FOLDER, 'package.json'), '{ "private": true }')
    await run('npm', ['install', '--silent', '--no-audit', ...PACKAGES], { cwd: FOLDER })
  }

  const source = `const url = process.env.PEER_URL, atOnce = ${atOnce}\n${PEERS[peer]}
await measure(${Math.ceil(count / 2)})
console.log('took', await measure(${count}))
process.exit()`
  const { stdout } = await run(process.execPath, ['--input-type=module', '--eval', source], {
    cwd: FOLDER,
    env: { PEER_URL: url },
  })
  return (1_000 * count) / Number(/^took (\S+)/m.exec(stdout)?.[1])
}
