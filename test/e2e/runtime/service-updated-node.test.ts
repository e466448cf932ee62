import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { copyFileSync, mkdtempSync, realpathSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { test } from 'node:test'

/** A copy of a dynamically linked Node.js would not find its libraries. */
const isLinked = (process.config.variables as { node_shared?: boolean }).node_shared === true
const skip = (process.platform === 'win32' || isLinked) && 'this Node.js cannot be copied, or not removed while it runs'

test('services report the fix when Node.js is updated under a running node', { skip }, async (t) => {
  const directory = realpathSync(mkdtempSync(join(tmpdir(), 'p2p-updated-')))
  t.after(() => rmSync(directory, { recursive: true, force: true, maxRetries: 5 }))
  const program = join(directory, 'node')
  copyFileSync(process.execPath, program)
  const script = join(import.meta.dirname, '../support/service-parent.ts')
  const child = spawn(program, ['--conditions=source', script, join(directory, 'state')], {
    stdio: ['pipe', 'pipe', 'inherit'],
  })
  t.after(async () => {
    child.kill('SIGKILL')
    await once(child, 'close')
  })
  await once(child, 'spawn')
  rmSync(program)
  // The child starts its services once it has read their files.
  child.stdin.end(JSON.stringify({ 'calm/main.js': 'export class Run { }' }))
  for await (const line of createInterface({ input: child.stdout })) {
    if (line.includes('Restart the node')) return
  }
  assert.fail('the process exited without output')
})
