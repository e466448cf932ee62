import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { ACTIONLINT } from '../../../scripts/parts.ts'
import { isLeftOut } from '../support/left-out.ts'

test("the CI guide's workflow passes actionlint", { skip: isLeftOut('actionlint') }, () => {
  const guide = readFileSync(new URL('../../../docs/guides/ci.md', import.meta.url), 'utf8')
  const [, workflow = ''] = /^```yaml\n(.*?)^```/ms.exec(guide) ?? []
  const lint = (input: string) => spawnSync(ACTIONLINT, ['-no-color', '-'], { input, encoding: 'utf8' })
  const { status, stdout, error } = lint(workflow)
  assert.deepEqual([error, stdout, status], [undefined, '', 0])
  assert.match(lint(workflow.replace('secrets.P2P_TOKEN', 'secret.P2P_TOKEN')).stdout, /undefined variable "secret"/)
})
