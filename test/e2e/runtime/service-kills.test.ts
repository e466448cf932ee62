import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { MARK_VARIABLE } from '../../../src/runtime/processes/orphan-reaper.ts'
import { processesWith } from '../../../src/runtime/processes/linux-processes.ts'
import { SimulatedRandom } from '../../../src/testing/simulated-random.ts'
import { eventually } from '../support/node-process.ts'
import { service, type ServiceNode, startServices } from '../support/service-node.ts'
import { SEED } from '../../support/seed.ts'

/** Set P2P_TEST_KILLS=500 for a longer run. */
const KILLS = Number(process.env['P2P_TEST_KILLS'] ?? 30)
const PUBLIC = `description: 'x', public: true`
const WHO = `who: method({ ${PUBLIC}, handler: () => (globalThis.me ??= crypto.randomUUID()) })`
const DESIRED = { shop: 3, desk: 2, clock: 2 } as const

test(`exactly the desired instances run after ${KILLS} random kills, with no orphans or zombies`, {
  skip: process.platform !== 'linux',
}, async (t) => {
  const node = await startServices(t, {
    'shop/main.js': service('shop', WHO),
    'shop/manifest.json': '{"instances":3}',
    'desk/main.js': service('desk', WHO),
    'desk/manifest.json': '{"instances":2}',
    'clock/manifest.json':
      '{"instances":2,"restart":{"attempts":100},"exec":{"command":"sh","args":["-c","sleep 77777 & wait"]}}',
  })
  await node.manager.settled()
  const own = (): Promise<number[]> =>
    processesWith(MARK_VARIABLE, (mark) => mark.startsWith(`${join(node.state, 'services')}#`))
  // A shell is running before it has started its child, so wait for the children.
  const { length: before } = await eventually(own, (pids) => pids.filter(isSleeping).length === DESIRED.clock)
  const random = new SimulatedRandom(SEED)
  for (let kill = 0; kill < KILLS; kill++) {
    const victims = await own()
    const victim = victims[Math.floor(random.float() * victims.length)]
    if (victim !== undefined) killed(victim)
    // Some kills follow the previous one closely enough to hit a starting instance.
    await new Promise((go) => setTimeout(go, random.float() * 60))
  }
  await eventually(
    async () => counts(node),
    (now) => JSON.stringify(now) === JSON.stringify(DESIRED),
  )
  await eventually(own, (pids) => pids.length === before)
  await eventually(
    async () => zombies(),
    (left) => left.length === 0,
  )
  const ids = new Set(await Promise.all(Array.from({ length: 60 }, () => node.call('shop/who'))))
  assert.equal(ids.size, DESIRED.shop, `seed ${SEED}: ${ids.size} instances responded`)
  assert.equal(
    node.log.some(({ message }) => message === 'Service failed and will not be restarted'),
    false,
  )
})

function counts(node: ServiceNode): Record<string, number> {
  const running = (name: string): number => node.instances(name).filter(({ state }) => state === 'running').length
  return { shop: running('shop'), desk: running('desk'), clock: running('clock') }
}

function isSleeping(pid: number): boolean {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, 'utf8').startsWith('sleep\0')
  } catch {
    return false
  }
}

function killed(pid: number): void {
  try {
    process.kill(pid, 'SIGKILL')
  } catch {
    // The process has already exited.
  }
}

/** Returns the unreaped children of this process. */
function zombies(): string[] {
  return readdirSync('/proc').filter((name) => {
    try {
      const fields = readFileSync(`/proc/${name}/stat`, 'utf8')
        .replace(/^.*\) /s, '')
        .split(' ')
      return fields[0] === 'Z' && Number(fields[1]) === process.pid
    } catch {
      return false
    }
  })
}
