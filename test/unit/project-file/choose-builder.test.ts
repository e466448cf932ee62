import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import type { CliContext } from '../../../src/client/context.ts'
import { buildsOnNode } from '../../../src/project-file/images/choose-builder.ts'
import type { Session } from '../../../src/client/session/connect.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

test('a node builds an image if the file asks for it, or if this machine cannot', async (t) => {
  /** @returns what was printed, or false if this machine builds */
  const choose = async (exitCode: number | undefined, isAsked: boolean, version = '3.7.0') => {
    const PATH = temporaryDirectory(t)
    if (exitCode !== undefined) writeFileSync(join(PATH, 'docker'), `#!/bin/sh\nexit ${exitCode}`, { mode: 0o755 })
    let printed = ''
    const cli = {
      environment: { PATH },
      stderr: { write: (text: string) => (printed += text) },
    } as unknown as CliContext
    const nodes = [{ node_id: 'c1', role: 'coordinator', status: 'alive', metadata: { version } }]
    const session = { call: async () => ({ nodes }) } as unknown as Session
    const flags = { job: false, buildsOnNode: isAsked }
    return (await buildsOnNode({ cli, session, flags, signal: t.signal }, 'web')) && printed
  }
  assert.equal(await choose(0, false), false)
  assert.equal(await choose(0, true), '')
  assert.match(String(await choose(1, false)), /^A node will build the image of web, because .* is not running/)
  assert.match(String(await choose(undefined, false)), /because this machine has no container engine/)
  assert.equal(await choose(undefined, false, '3.6.0'), false)
  await assert.rejects(choose(0, true, '3.6.0'), /c1 runs an earlier release.*Run p2p upgrade/)
})
