import assert from 'node:assert/strict'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { type TestContext, test } from 'node:test'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import { systemClock, systemFiles } from '../../../../src/platform/index.ts'
import { ServiceLog } from '../../../../src/runtime/processes/output/service-log.ts'
import { MemoryWatch } from '../../../../src/runtime/processes/memory-watch.ts'
import { ProcessTable } from '../../../../src/runtime/processes/process-table.ts'
import { spawnProcess } from '../../../../src/runtime/processes/spawn-process.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

const skip = process.platform !== 'linux' && 'only Linux confines programs'

/** Runs a confined program, in a folder whose `mount` and `chmod` only print their names. */
async function run(
  t: TestContext,
  variables: (folder: string) => Record<string, string>,
  command = ['/usr/bin/env', '-0'],
) {
  const stateDirectory = temporaryDirectory(t, 'p2p-spawn-')
  const folder = join(stateDirectory, 'folder')
  const dataDirectory = join(stateDirectory, 'data')
  for (const directory of [folder, dataDirectory]) mkdirSync(directory)
  for (const name of ['mount', 'chmod'])
    writeFileSync(join(folder, name), `#!/bin/sh\necho "own ${name} ran"\n`, { mode: 0o755 })
  const needs = { clock: systemClock, files: systemFiles, log: silentLogger }
  const table = new ProcessTable({ ...needs, memory: new MemoryWatch(needs) }, stateDirectory)
  t.after(() => table.stop())
  const permissions = { net: true, childProcess: true, read: [], write: [] }
  let output: Promise<string>[] = []
  const env = variables(folder)
  const child = await spawnProcess(await table.needs(), {
    instance: 'shop#1',
    command,
    cwd: folder,
    env,
    confinement: { permissions, folder, dataDirectory, stateDirectory, program: [], isFolderLocked: true },
    limits: {},
    log: new ServiceLog(systemClock, silentLogger, { take: () => true }),
    takeOutput: (...streams) => {
      output = streams.map((stream) => text(stream))
    },
  })
  const [stdout = '', stderr = ''] = await Promise.all(output)
  assert.equal((await child.exited).code, 0, stderr)
  return { env, stdout, stderr }
}

test("a program's first child already has a higher OOM score than the node", { skip }, async (t) => {
  const { stdout } = await run(t, () => ({}), ['/bin/sh', '-c', 'cat /proc/self/oom_score_adj; true'])
  const own = Number(readFileSync('/proc/self/oom_score_adj', 'utf8'))
  assert.equal(Number(stdout), Math.min(1_000, Math.max(0, own) + 500))
})

test('applies LD_PRELOAD only to the program, not to the tools that confine it', { skip }, async (t) => {
  // The dynamic loader prints one warning in each process that is asked to load the library.
  const { stderr } = await run(t, () => ({ LD_PRELOAD: '/no-such-library.so' }))
  assert.equal(stderr.match(/no-such-library/g)?.length, 1, stderr)
})

test("does not search the service's PATH for the tools that confine it", { skip }, async (t) => {
  const { env, stdout } = await run(t, (folder) => ({ PATH: folder }))
  assert.doesNotMatch(stdout, /own \w+ ran/)
  assert.ok(stdout.split('\0').includes(`PATH=${env['PATH']}`))
})

test('passes every value to the program unchanged, and no helper variables', { skip }, async (t) => {
  const { env, stdout } = await run(t, () => ({
    IFS: '=',
    SHELL_SYNTAX: `$(echo a) \`b\` $HOME "c" 'd' \\ * ; e=f`,
    LINES_OF_TEXT: ' é\n😀\n\n',
    EMPTY: '',
    UID: '1000',
    ...Object.fromEntries(Array.from({ length: 500 }, (_, index) => [`V${index}`, `${index}`])),
  }))
  const seen = stdout.split('\0')
  for (const [name, value] of Object.entries(env)) assert.ok(seen.includes(`${name}=${value}`), name)
  assert.deepEqual(
    seen.filter((line) => line.startsWith('P2P_')).map((line) => line.split('=')[0]),
    ['P2P_SERVICE_INSTANCE'],
  )
})
