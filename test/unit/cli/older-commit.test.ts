import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { test } from 'node:test'
import type { ApiProject } from '../../../src/api/types.ts'
import type { CliContext } from '../../../src/client/context.ts'
import { checkProjectSource } from '../../../src/cli/deploy/check-source.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

test('a deploy says when it would undo the commits that run', async (t) => {
  const folder = temporaryDirectory(t)
  const git = (...args: string[]): string =>
    execFileSync('git', ['-c', 'user.name=Ada', '-c', 'user.email=ada@shop.example', ...args], { cwd: folder })
      .toString()
      .trim()
  git('init', '--quiet')
  const [first = '', second = '', third = ''] = ['a', 'b', 'c'].map((subject) => {
    git('commit', '--quiet', '--allow-empty', '--no-gpg-sign', '-m', subject)
    return git('rev-parse', 'HEAD')
  })
  const warning = async (commit: string, running: string): Promise<string> => {
    let text = ''
    const cli = { stderr: { write: (more: string) => (text += more) } } as unknown as CliContext
    const projects = [{ name: 'shop', source: { commit: running, subject: 'Fix the cart' } }] as ApiProject[]
    await checkProjectSource(cli, projects, { name: 'shop', folder, source: { commit } }, {})
    return text
  }
  assert.match(
    await warning(first, third),
    /^warning: shop runs \w{7} Fix the cart, .* ancestor \w{7}, 2 commits older/,
  )
  assert.match(await warning(first, 'f'.repeat(40)), /which this checkout does not have/)
  assert.deepEqual([await warning(third, second), await warning(third, third)], ['', ''])
})
