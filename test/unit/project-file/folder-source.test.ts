import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { readSource } from '../../../src/project-file/service/folder-source.ts'
import { commitFolder, runGit } from '../../support/git-repository.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../bundles/archive/support.ts'

test('reads the package name of each language, and nothing from a broken file', async (t) => {
  const cases: [file: string, text: string, name: string | undefined][] = [
    ['package.json', '\ufeff{"name":"@acme/shop"}', '@acme/shop'],
    ['pyproject.toml', '[tool.x]\r\nname = "x"\r\n[project]\r\nversion = "1"\r\nname = "shop"\r\n', 'shop'],
    ['pyproject.toml', '[project]\nversion = "1"\n[tool.x]\nname = "x"\n', undefined],
    ['go.mod', 'module example.com/shop\n', 'example.com/shop'],
    ['package.json', '{"name":', undefined],
    ['package.json', JSON.stringify({ name: 'x'.repeat(256) }), undefined],
  ]
  for (const [file, text, name] of cases) {
    const folder = temporaryDirectory(t)
    await writeFolder(folder, { [file]: text })
    assert.deepEqual(await readSource(folder), name && { package: name }, text)
  }
})

test("reads the commit, the folder's own changes, and the remote without credentials", async (t) => {
  const top = temporaryDirectory(t)
  const folder = join(top, 'apps/shop')
  await writeFolder(top, { 'apps/shop/a.js': '', '.gitignore': '*.log' })
  const commit = commitFolder(top)
  await writeFolder(top, { 'other.js': '', 'apps/shop/debug.log': '' })
  assert.deepEqual(await readSource(folder), { commit, subject: 'first' })
  await writeFolder(folder, { 'b.js': '' })
  assert.deepEqual(await readSource(folder), { commit, subject: 'first', is_modified: true })

  const remotes = {
    'https://ada:secret@Git.example/acme/shop.git?token=secret': 'git.example/acme/shop',
    'git@git.example:acme/shop.git': 'git.example/acme/shop',
    'ssh://git@git.example:2222/acme/shop/': 'git.example/acme/shop',
    'https://ada:12/secret@git.example/acme/shop': undefined,
    '/home/ada/shop': undefined,
  }
  for (const [url, remote] of Object.entries(remotes)) {
    runGit(top, 'config', 'remote.origin.url', url)
    const expected = { commit, subject: 'first', is_modified: true, ...(remote && { remote, path: 'apps/shop' }) }
    assert.deepEqual(await readSource(folder), expected, url)
  }
})
