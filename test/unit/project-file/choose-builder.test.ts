import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import type { CliContext } from '../../../src/client/context.ts'
import { buildsOnNode } from '../../../src/project-file/images/choose-builder.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

test('a node builds an image if the file asks for it, or if this machine cannot', async (t) => {
  /** @returns what was printed, or false if this machine builds */
  const choose = async (exitCode: number | undefined, isAsked: boolean) => {
    const PATH = temporaryDirectory(t)
    if (exitCode !== undefined) writeFileSync(join(PATH, 'docker'), `#!/bin/sh\nexit ${exitCode}`, { mode: 0o755 })
    let printed = ''
    const cli = {
      environment: { PATH },
      stderr: { write: (text: string) => (printed += text) },
    } as unknown as CliContext
    const flags = { job: false, buildsOnNode: isAsked }
    return (await buildsOnNode({ cli, flags, signal: t.signal }, 'web')) && printed
  }
  assert.equal(await choose(0, false), false)
  assert.equal(await choose(0, true), '')
  assert.match(String(await choose(1, false)), /^A node will build the image of web, because .* is not running/)
  assert.match(String(await choose(undefined, false)), /because this machine has no container engine/)
})
