import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { hideStateFromGit } from '../../../src/node/trust/state-files.ts'
import { systemFiles as files } from '../../../src/platform/index.ts'
import { hideFromGit, hideFromRepository } from '../../../src/storage/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

function folderOf(t: TestContext, ...paths: string[]): string {
  const folder = temporaryDirectory(t, 'p2p-git-')
  for (const path of paths) {
    mkdirSync(dirname(join(folder, path)), { recursive: true })
    writeFileSync(join(folder, path), '')
  }
  return folder
}

/** Files that `git add .` would add. */
function seen(folder: string): string[] {
  execFileSync('git', ['init', '-q', folder])
  const told = execFileSync('git', ['status', '--short', '--untracked-files=all'], { cwd: folder, encoding: 'utf8' })
  return told.split('\n').flatMap((line) => (line === '' ? [] : [line.slice(3)]))
}

test('hides node data and the key file from git, but not the services next to them', async (t) => {
  const state = ['operator.json', 'host-join.secret', 'vault', 'logs/lines.db'].map((name) => `state/one/${name}`)
  const folder = folderOf(t, ...state, 'apps/my plot', 'apps/my plot.backup', 'apps/greeter/main.ts')
  await hideStateFromGit(files, join(folder, 'state/one'), join(folder, 'apps/my plot'))
  assert.deepEqual(seen(folder), ['apps/.gitignore', 'apps/greeter/main.ts'])
})

test('hides only the secrets in a state directory that also contains other files', async (t) => {
  const folder = folderOf(t, 'operator.json', 'host-join.secret', 'vault', 'vault.lock', 'src/main.ts', 'README')
  await hideStateFromGit(files, folder, join(folder, 'no-plot'))
  assert.deepEqual(seen(folder), ['.gitignore', 'README', 'src/main.ts'])
})

test('keeps an existing .gitignore and adds each line once', async (t) => {
  const folder = folderOf(t, 'plot')
  const path = join(folder, '.gitignore')
  writeFileSync(path, 'node_modules\n# no end of line')
  await hideFromGit(files, join(folder, 'plot'))
  await hideFromGit(files, join(folder, 'plot'))
  assert.equal(readFileSync(path, 'utf8'), 'node_modules\n# no end of line\n/plot\n/plot.*\n')
})

test('hides a backup inside a repository, and writes no .gitignore elsewhere', async (t) => {
  const folder = folderOf(t, 'a/b/backup-1')
  await hideFromRepository(files, join(folder, 'a/b/backup-1'))
  assert.equal(existsSync(join(folder, 'a/b/.gitignore')), false)
  execFileSync('git', ['init', '-q', folder])
  await hideFromRepository(files, join(folder, 'a/b/backup-1'))
  assert.deepEqual(seen(folder), ['a/b/.gitignore'])
})
