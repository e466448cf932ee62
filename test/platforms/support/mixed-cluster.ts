import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { VERSION } from '../../../src/base/version.ts'
import { type Cleanup, freePort, makeHome, p2pRunner, startNode } from '../../e2e/support/node-process.ts'
import { packReleaseAs } from '../../e2e/support/release-tarball.ts'

/** Starts a native coordinator, and prepares `config/guest.yaml` for an emulated worker. */
export async function startMixedCluster(t: Cleanup) {
  const stops: (() => Promise<unknown>)[] = []
  // Registered first, so that the worker is gone before its directory is removed.
  t.after(() => Promise.all(stops.map((stop) => stop())))
  const home = makeHome(t)
  const cwd = home.directory
  const port = await freePort()
  const common = { bind_address: '127.0.0.1' }
  await startNode(t, home.config('native', { ...common, port, coordinator_mode: true }), { cwd }).ready()
  // Its own key file makes the worker join with the token, as on another machine.
  home.config('guest', {
    ...common,
    port: await freePort(),
    coordinator_addresses: [`127.0.0.1:${port}`],
    plot_file: 'guest-plot',
    labels: { kind: 'guest' },
  })
  const run = p2pRunner({ cwd })
  await run('login')
  const [token = ''] = (await run('token', 'create', '--ttl', '1h')).split('\n')
  return {
    cwd,
    port,
    token,
    run,
    /** @param p2p the command that runs `p2p` on the other platform */
    startWorker([command, ...args]: readonly [string, ...string[]]): void {
      const env = { ...process.env, P2P_JOIN_TOKEN: token }
      const worker = spawn(command, [...args, '--config', 'config/guest.yaml'], { cwd, env, stdio: ['ignore', 2, 2] })
      const exited = once(worker, 'exit')
      stops.push(async () => worker.kill('SIGKILL') && (await exited))
    },
    async upgradeWorker(): Promise<void> {
      const next = VERSION.replace(/\d+$/, '901')
      await run('upgrade', packReleaseAs(next, join(cwd, 'next')), '--node', 'guest')
      assert.ok((await run('call', 'program/get_program', '--node', 'guest')).includes(next))
    },
  }
}
