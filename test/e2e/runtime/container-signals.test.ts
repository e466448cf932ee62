/* A seccomp profile of the test's own engine denies the signal, as AppArmor does on Ubuntu 26.04. */
import { busyboxImage, NO_ENGINE, startEngine } from '../support/engine.ts'
import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { constants } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import type { DoctorFinding } from '../../../src/machines/client/doctor/finding.ts'
import { startCluster } from '../support/cluster.ts'
import { eventually, makeHome, p2p, p2pRunner } from '../support/node-process.ts'

const SECCOMP_PROFILE = {
  defaultAction: 'SCMP_ACT_ALLOW',
  syscalls: [
    {
      names: ['kill'],
      action: 'SCMP_ACT_ERRNO',
      args: [{ index: 1, value: constants.signals.SIGUSR2, op: 'SCMP_CMP_EQ' }],
    },
  ],
}
/** Exits unless it can signal its child. */
const APP = 'sleep 1000 & kill -USR2 $! || exit 1; trap exit TERM; sleep 1000 & wait'
const CAUSE = /processes of a container cannot signal each other \(EPERM\).* seccomp profile/

test('p2p doctor and p2p why name signals that the engine denies', { skip: NO_ENGINE }, async (t) => {
  const engine = await startEngine('docker')
  const home = makeHome(t)
  const cwd = home.directory
  const settings = { container_engine: `unix://${engine.socketPath}` }
  const file = home.config('tried', { coordinator_mode: true, ...settings })
  const signals = async (): Promise<string> => {
    const { stdout } = await p2p(['doctor', '--trials', '--config', file, '-o', 'json'], { cwd })
    const finding = (JSON.parse(stdout) as DoctorFinding[]).find(({ check }) => check === 'Container signals')
    return `${finding?.result}: ${finding?.detail}`
  }
  assert.equal(await signals(), 'ok: delivered, also after a switch of user')

  const cluster = await startCluster(t, home, { config: settings, workers: {} })
  const run = p2pRunner({ cwd, env: { DOCKER_HOST: settings.container_engine } })
  await engine.load(await busyboxImage({ Cmd: ['sh', '-c', APP] }), 'localhost/app:1')
  writeFileSync(join(cwd, 'p2p.yaml'), 'name: shop\nservices:\n  db: { image: "localhost/app:1", healthy-for: 0s }\n')
  await run('login', '--credential-file', cluster.operatorFile)
  await run('deploy')

  await engine.stop()
  assert.match(await signals(), /^warning: cannot tell/)

  mkdirSync('/etc/docker', { recursive: true })
  writeFileSync('/etc/docker/seccomp.json', JSON.stringify(SECCOMP_PROFILE))
  writeFileSync('/etc/docker/daemon.json', JSON.stringify({ 'seccomp-profile': '/etc/docker/seccomp.json' }))
  await engine.start()
  assert.match(await signals(), new RegExp(`^problem: the ${CAUSE.source}`))

  const why = await eventually(
    async () => (await p2p(['why', 'shop-db'], { cwd })).stdout.replace(/\s+/g, ' '),
    (text) => CAUSE.test(text),
  )
  assert.match(why, /What to do On coordinator-1, allow signals in that profile/)
})
