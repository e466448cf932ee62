import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { oomScoreOf, setOomScore, workloadOomScore } from '../../../../src/platform/os/index.ts'
import { exitText } from '../../../../src/runtime/processes/exit-text.ts'
import { childrenOf } from '../../../../src/runtime/processes/linux-processes.ts'
import { MemoryWatch } from '../../../../src/runtime/processes/memory-watch.ts'
import { signalTo } from '../../../../src/runtime/processes/process-group.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { RecordingLogger } from '../../../support/recording-logger.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { until } from '../../../support/until.ts'

const skip = process.platform !== 'linux' && 'only Linux has OOM scores'
const KILLED = { code: null, signal: 'SIGKILL' } as const

/** Returns a watch for a machine of 100 MB. Each of its workloads has a directory with the kill counter of a cgroup. */
function machine(t: TestContext) {
  const clock = new ManualClock()
  const log = new RecordingLogger()
  const watch = new MemoryWatch({ clock, log }, () => 100e6)
  const start = async (instance: string, workers: number, isLimited = false) => {
    const script = `${'(data=$(head -c 4000000 /dev/zero | tr "\\0" x); echo; read -r _ <&3) & '.repeat(workers)}echo; wait; read -r _`
    const child = spawn('/bin/sh', ['-c', `exec 3<&0; ${script}`], { detached: true })
    const pid = child.pid as number
    t.after(() => signalTo(-pid, 'SIGKILL'))
    for (let lines = 0; lines <= workers; ) lines += String((await once(child.stdout, 'data'))[0]).length
    const controlGroup = temporaryDirectory(t, 'p2p-memory-')
    const count = (kills: number, atLimit = 0): void =>
      writeFileSync(join(controlGroup, 'memory.events'), `oom ${atLimit}\noom_kill ${kills}\n`)
    count(0)
    return { pid, count, end: watch.add({ instance, pid, controlGroup, isLimited }) }
  }
  const checkUntil = (condition: () => boolean) =>
    until(() => {
      clock.advance(250)
      return condition()
    })
  return { log, start, checkUntil }
}

test('the processes of a service count together, and a higher score of its own stays', { skip }, async (t) => {
  const { start, checkUntil } = machine(t)
  const shop = await start('shop#1', 0)
  const images = await start('images#1', 4)
  const [own = 0, ...workers] = childrenOf(images.pid)
  setOomScore(own, 1_000)
  // Three workers of 4 MB are 12 % of the memory.
  await checkUntil(() => workers.every((pid) => (oomScoreOf(pid) ?? 0) >= workloadOomScore() + 100))
  assert.deepEqual([oomScoreOf(shop.pid), oomScoreOf(own)], [workloadOomScore(), 1_000])
})

test('reports a killed worker, although its service keeps running', { skip }, async (t) => {
  const { log, start, checkUntil } = machine(t)
  await start('shop#1', 0)
  ;(await start('images#1', 1)).count(1)
  await checkUntil(() => log.lines.length > 0)
  assert.deepEqual(
    log.lines.map(({ fields }) => [fields?.['instance'], fields?.['outcome']]),
    [['images#1', 'memory-shortage']],
  )
})

test("tells a shortage from a service's own limit, and from another kill", { skip }, async (t) => {
  const { log, start } = machine(t)
  const short = await start('a#1', 0, true)
  const limited = await start('b#1', 0, true)
  const killed = await start('c#1', 0)
  short.count(1)
  limited.count(1, 1)
  const exit = { ...KILLED, ranOutOfMemory: true }
  assert.match(exitText(short.end(exit), [], 64), /^out of memory: killed by the kernel, because the machine had no/)
  assert.equal(exitText(limited.end(exit), [], 64), 'out of memory: limits.memoryMb is 64')
  assert.equal(exitText(killed.end(KILLED), [], undefined), 'killed by SIGKILL')
  assert.equal(log.lines.length, 1)
})
