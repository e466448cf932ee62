import assert from 'node:assert/strict'
import { test } from 'node:test'
import { unload } from '../../../../src/machines/client/system-service/launchd.ts'
import { configurationOfJob, launchdJob } from '../../../../src/machines/client/system-service/launchd-job.ts'

test('round-trips any path through a launchd plist', () => {
  const configurationFile = '/Users/ann/R&D <new>/worker.yaml'
  const text = launchdJob({
    command: ['/usr/local/bin/node', '/opt/p2p/bin/p2p.cjs'],
    configurationFile,
    user: 'ann',
    writablePaths: [],
  })
  assert.ok(text.includes('<string>/Users/ann/R&amp;D &lt;new&gt;/worker.yaml</string>'))
  assert.equal(configurationOfJob(text), configurationFile)
  assert.match(text, /<key>KeepAlive<\/key><dict><key>SuccessfulExit<\/key><false\/><\/dict>/)
})

test('waits until launchd has removed the job, and accepts a job that is not loaded', () => {
  /** @returns the number of seconds waited */
  const unloadAfter = (seconds: number): number => {
    let waited = 0
    unload((command, [verb]) => {
      if (command === 'sleep') waited++
      return { code: verb === 'print' && waited < seconds ? 0 : 113, output: '' }
    })
    return waited
  }
  assert.deepEqual([unloadAfter(0), unloadAfter(7)], [0, 7])
  assert.throws(() => unloadAfter(Number.POSITIVE_INFINITY), { code: 'P2P_CLI_TOOL_FAILED' })
})
