import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { uptime } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { describe, test } from 'node:test'
import { Listeners } from '../../../src/base/async/listeners.ts'
import { parseManifest } from '../../../src/service/definition/manifest.ts'
import type { ServiceSpec } from '../../../src/runtime/index.ts'
import { isGroupAlive } from '../../../src/runtime/processes/linux-processes.ts'
import { eventually } from '../support/node-process.ts'
import { type ServiceNode, service, startServices } from '../support/service-node.ts'

/** Exits with code 5 if another copy is running. */
const EXCLUSIVE = `trap 'sleep 0.3; rmdir "$1/lock"; exit' TERM; mkdir "$1/lock" || exit 5; while :; do sleep 0.1; done`
const PROGRAM = { exec: { command: 'sh', args: ['-c', EXCLUSIVE, 'sh', '{data}'] }, data: 'ephemeral' }

class TestLease {
  readonly #listeners = new Listeners()
  untilMs = Number.POSITIVE_INFINITY
  isHeld = (): boolean => uptime() * 1_000 < this.untilMs
  killAtMs = (): number => this.untilMs
  onChange = (listener: () => void): (() => void) => this.#listeners.add(listener)

  expire(): void {
    this.untilMs = 0
    this.#listeners.emit()
  }
}

function specOf(node: ServiceNode, lease: TestLease, manifest: object, generation = 1): ServiceSpec {
  node.write({
    '.mailer/main.js': service('mailer', `who: method({ description: 'x', public: true, handler: () => 1 })`),
  })
  return {
    name: 'mailer',
    version: '1.0.0',
    folder: join(node.directory, '.mailer'),
    kind: 'exec' in manifest ? 'exec' : 'process',
    instances: 1,
    manifest: parseManifest({ ...manifest, singleton: true }),
    permissions: { net: false, childProcess: true, read: [], write: [] },
    config: {},
    secrets: {},
    generation,
    lease,
  }
}

describe("a singleton's process", { skip: process.platform !== 'linux' }, () => {
  for (const [kind, manifest] of [
    ['program', PROGRAM],
    ['TypeScript service', {}],
  ] as const) {
    test(`of a ${kind} is killed when its lease runs out, and is not restarted`, async (t) => {
      const node = await startServices(t, {})
      const lease = new TestLease()
      await node.manager.host.deploy(specOf(node, lease, manifest))
      const pid = node.instances('mailer')[0]?.pid as number
      assert.equal(await isGroupAlive(pid), true)
      lease.expire()
      await node.until(() => /does not hold the singleton lease/.test(node.instances('mailer')[0]?.reason ?? ''))
      assert.equal(await isGroupAlive(pid), false)
    })
  }

  test('exits before its replacement starts', async (t) => {
    const node = await startServices(t, {})
    const lease = new TestLease()
    await node.manager.host.deploy(specOf(node, lease, PROGRAM))
    let most = 0
    node.manager.host.onChange(() => {
      most = Math.max(most, node.instances('mailer').filter(({ pid }) => pid !== undefined).length)
    })
    await node.manager.host.deploy(specOf(node, lease, PROGRAM, 2))
    await node.manager.host.restart('mailer')
    assert.equal(most, 1)
  })

  test('is killed while its node is frozen', async (t) => {
    const watchdog = new URL('../../../src/runtime/processes/lease-watchdog.ts', import.meta.url).href
    const script = `
      import { spawn } from 'node:child_process'
      import { writeSync } from 'node:fs'
      import { uptime } from 'node:os'
      import { GATE, watchLease } from '${watchdog}'
      const stdio = ['ignore', 'ignore', 'ignore', 'ignore', 'ignore', 'pipe']
      const child = spawn(GATE[0], [...GATE.slice(1), 'sleep', '600'], { detached: true, stdio })
      const untilMs = uptime() * 1000 + 500
      watchLease(child, { isHeld: () => true, killAtMs: () => untilMs, onChange: () => () => {} }, () => {})
      writeSync(1, child.pid + '\\n')
      process.kill(process.pid, 'SIGSTOP')`
    const frozen = spawn(process.execPath, ['--input-type=module', '-e', script], {
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    t.after(() => frozen.kill('SIGKILL'))
    const [pid] = (await once(createInterface(frozen.stdout), 'line')) as [string]
    await eventually(
      () => isGroupAlive(Number(pid)),
      (isAlive) => !isAlive,
    )
    assert.equal(frozen.exitCode, null)
  })
})
