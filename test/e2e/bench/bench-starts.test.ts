/* Starts every benchmark as in a fresh clone: of the programs that the tests unpack, it sees only those that it lists. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, globSync } from 'node:fs'
import { basename, resolve } from 'node:path'
import { test } from 'node:test'
import { NEEDS } from '../../../bench/support/needs.ts'
import { foldersOf, PARTS } from '../../../scripts/parts.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { isLeftOut } from '../support/left-out.ts'

const root = resolve(import.meta.dirname, '../../..')
/** A benchmark that is still running after this long has started. On a slow machine it gets less far, but does not fail. */
const RUN_MS = 5_000
/** The namespaces end whatever the benchmark has started. The shell stays, because the first process of a namespace ignores signals. */
const ISOLATED = `ip link set lo up
chmod 1777 "$TMPDIR"
mount -t tmpfs tmpfs /run
for folder; do mount -t tmpfs tmpfs "$folder"; done
"$NODE" --conditions=source "$BENCHMARK"
exit`

for (const file of globSync('bench/*.ts', { cwd: root, exclude: ['bench/run.ts'] })) {
  const needs = NEEDS[basename(file, '.ts')] ?? []
  test(`${file} starts`, { skip: ['network namespaces', ...needs].some(isLeftOut) }, async (t) => {
    const listed = PARTS.filter(({ name }) => needs.includes(name)).flatMap(foldersOf)
    const hidden = PARTS.flatMap(foldersOf).filter((folder) => !listed.includes(folder) && existsSync(folder))
    const env = {
      ...process.env,
      NODE: process.execPath,
      BENCHMARK: file,
      P2P_BENCH_PREPARED: '1',
      TMPDIR: temporaryDirectory(t, 'b-'),
    }
    const args = ['--net', '--pid', '--fork', '--kill-child', '--mount-proc', 'sh', '-ec', ISOLATED, 'sh', ...hidden]
    const child = spawn('unshare', args, {
      cwd: root,
      env,
      stdio: ['ignore', 'ignore', 'pipe'],
      timeout: RUN_MS,
      killSignal: 'SIGKILL',
    })
    let errors = ''
    child.stderr.on('data', (text) => (errors += text))
    const [code] = await once(child, 'close')
    // One that misses its target on a busy machine exits with 1, and reports that on standard output.
    assert.ok(!code || errors === '', errors)
  })
}
