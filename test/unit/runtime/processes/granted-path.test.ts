import assert from 'node:assert/strict'
import { mkdirSync, realpathSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { followLinks, resolveGrantedPath } from '../../../../src/runtime/processes/granted-path.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

const REFUSED = { code: 'P2P_SERVICE_LOAD_FAILED', message: /resolves to .*other.*no permission/ }

/** Creates the links, and returns a function that makes a path absolute. */
function tree(t: TestContext, links: Record<string, string>): (path: string) => string {
  const root = realpathSync(temporaryDirectory(t, 'p2p-grants-'))
  for (const name of ['uploads/2026', 'other/data']) mkdirSync(join(root, name), { recursive: true })
  for (const [path, target] of Object.entries(links)) symlinkSync(target, join(root, path))
  return (path) => join(root, path)
}

test('follows links that stay inside the grant, and a grant that is a link', (t) => {
  const at = tree(t, { 'uploads/current': '2026', alias: 'uploads' })
  assert.equal(resolveGrantedPath(at('alias/current/new'), [at('alias')], [at('alias')]), at('uploads/2026/new'))
  assert.equal(resolveGrantedPath(at('uploads/current'), [at('uploads/current')], [at('uploads')]), at('uploads/2026'))
})

test('refuses a link that leaves the grant, in any component and even if its target is missing', (t) => {
  const at = tree(t, { 'uploads/out': '../other', 'uploads/later': '../other/missing', 'uploads/up': 'out/../other' })
  for (const path of ['uploads/out', 'uploads/out/data', 'uploads/later', 'uploads/up'])
    assert.throws(() => resolveGrantedPath(at(path), [at('uploads')], []), REFUSED, path)
})

test('refuses a grant that a service has replaced with a link', (t) => {
  const at = tree(t, { 'uploads/out': '../other' })
  const grants = [at('uploads'), at('uploads/out/data')]
  assert.throws(() => resolveGrantedPath(at('uploads/out/data'), grants, [at('uploads')]), REFUSED)
})

test('lists the links on a path, and gives up on a loop', (t) => {
  const at = tree(t, { 'uploads/current': '2026', alias: 'uploads', loop: 'loop' })
  const { links } = followLinks(at('alias/current'))
  assert.deepEqual(
    links.map(({ path }) => path),
    [at('alias'), at('uploads/current')],
  )
  assert.equal(followLinks(at('loop')).real, at('loop'))
})
