import assert from 'node:assert/strict'
import { execFileSync, execSync } from 'node:child_process'
import {
  cpSync,
  createReadStream,
  mkdtempSync,
  readdirSync,
  realpathSync,
  rmSync,
  symlinkSync,
  truncateSync,
} from 'node:fs'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { hasSameRepositoryInputs, usedHashes } from '../../../src/builds/coordinator/repository-inputs.ts'
import { packSource } from '../../../src/builds/tool/pack-source.ts'
import { prepareFolder } from '../../../src/builds/tool/prepare-folder.ts'
import { readSourceBundle } from '../../../src/builds/tool/read-source.ts'
import { recordStep } from '../../../src/builds/tool/reusable-steps.ts'
import { removeRepositoryFiles } from '../../../src/builds/tool/track-repository-reads.ts'
import { placeInRepository } from '../../../src/bundles/contract/repository-files.ts'
import { NO_PERMISSIONS } from '../../../src/bundles/permissions.ts'
import { factsOf } from '../../../src/bundles/store/artifact-facts.ts'
import { fc } from '../../support/fast-check.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../bundles/archive/support.ts'

type Files = Record<string, string>

const PROJECT = {
  manifest: {},
  command: 'true',
  listens: false,
  hasHosts: false,
  permissions: NO_PERMISSIONS,
  volumes: [],
}
const ON_LINUX = { skip: process.platform !== 'linux' }

/** A repository with the service in apps/web, and a node's cache for it. */
async function repositoryWith(t: TestContext, files: Files) {
  const directory = realpathSync(temporaryDirectory(t))
  const top = join(directory, 'repository')
  const work = mkdtempSync(join(directory, 'work'))
  await writeFolder(top, { 'apps/web/index.txt': '', ...files })
  execFileSync('git', ['init', '-q', top])

  const pack = async (command = 'true', more: object = {}) => {
    const bundle = join(mkdtempSync(join(directory, 'source')), 'bundle')
    const options = { name: 'web', project: PROJECT, ...more }
    const packed = await packSource(join(top, 'apps/web'), bundle, options, { command })
    const outer = packed.manifest.files.flatMap(({ path }) => placeInRepository(path)?.path ?? []).sort()
    return { ...packed, bundle, outer, hashes: factsOf(packed.manifest, {} as never).outer }
  }

  const build = async (command: string) => {
    const { bundle, digest, sizeBytes, hashes } = await pack(command)
    const options = { digest, sizeBytes, signal: t.signal }
    const { outer } = await readSourceBundle(createReadStream(bundle), options)
    await prepareFolder(
      work,
      { ...options, content: createReadStream(bundle) },
      { isRepeated: false, isStrict: false, within: outer?.within },
    )

    const output = execSync(command, { cwd: join(work, 'app/apps/web'), encoding: 'utf8' })
    const used = removeRepositoryFiles(work)
    const left = readdirSync(join(work, 'app'), { recursive: true, withFileTypes: true }).filter(
      (each) => !each.isDirectory(),
    )
    return { output, used, hashes, left: left.map(({ name }) => name).sort() }
  }
  return { directory, top, pack, build }
}

test('a build equals that of a clone, also if it is reused after random edits', ON_LINUX, async (t) => {
  const path = fc.constantFrom(
    'apps/api/a',
    'apps/api/b',
    'apps/api/c/d',
    'lib/a',
    'lib/b',
    'docs/a',
    'new/a',
    'a',
    'apps/a',
  )
  const read = fc.tuple(
    path,
    fc.constantFrom(
      'cat FILE',
      'test -e FILE && echo exists',
      'ls "$(dirname FILE)"',
      'cp FILE copy && cat copy',
      'ln FILE link && cat link && rm link',
      'mv FILE moved && cat moved',
      'file=FILE; cat "$(echo "$file" | tr _ .)"',
    ),
  )
  const edit = fc.tuple(path, fc.constantFrom(undefined, '', 'one', 'two'))
  let reuses = 0

  const property = fc.asyncProperty(
    fc.array(read, { maxLength: 2 }),
    fc.array(edit, { minLength: 4, maxLength: 4 }),
    async (reads, edits) => {
      const { directory, top, pack, build } = await repositoryWith(t, {
        'apps/api/a': 'a',
        'lib/a': 'b',
        'docs/a': 'c',
        other: '',
      })
      // The last kind of read computes the way to the top of the repository.
      const lines = reads.map(([file, line]) =>
        line.replace('FILE', `${line.includes(' tr ') ? '__/__' : '../..'}/${file}`),
      )
      const command = `exec 2>/dev/null; ${[...lines, 'true'].join('; ')}`
      let last = await build(command)

      for (const [file, content] of edits) {
        if (content === undefined) rmSync(join(top, file), { force: true })
        else await writeFolder(top, { [file]: content })
        // Git has no empty folders.
        execFileSync('find', [top, '-mindepth', '1', '-type', 'd', '-empty', '-not', '-path', '*/.git/*', '-delete'])

        const { hashes } = await pack(command)
        assert.ok(hashes && last.hashes)
        const outer = { ownId: last.hashes.ownId, used: usedHashes(last.hashes, last.used) }
        if (hasSameRepositoryInputs({ outer } as never, hashes)) reuses++
        else last = await build(command)

        const clone = mkdtempSync(join(directory, 'clone'))
        cpSync(top, clone, { recursive: true })
        assert.equal(last.output, execSync(command, { cwd: join(clone, 'apps/web'), encoding: 'utf8' }))
      }
    },
  )
  await fc.assert(property, { numRuns: 12 })
  assert.ok(reuses > 0)
})

test('only the folders that a build has used count, and none stays for packing', ON_LINUX, async (t) => {
  const { top, build } = await repositoryWith(t, {
    'apps/api/types.ts': 'a',
    'docs/a.md': '',
    'lib%2F/b': 'b',
    'other/c': '',
  })
  symlinkSync('../../lib%2F', join(top, 'apps/web/shared'))
  symlinkSync('a.md', join(top, 'docs/link'))

  const { output, used, left } = await build('cat ../a*/types.ts shared/b; test -e ../../docs/a.md; touch own')
  assert.equal(output, 'ab')
  assert.deepEqual(used, ['/', 'apps/api', 'docs/', 'lib%2F'])
  assert.deepEqual(left, ['index.txt', 'own', 'shared'])
})

test('a build gets nothing private or ignored from other folders, and none of them can fail it', async (t) => {
  const pointer = `version https://git-lfs.github.com/spec/v1\noid sha256:${'a'.repeat(64)}\nsize 1\n`
  const key = `-----BEGIN PRIVATE KEY-----\n${'A'.repeat(64)}\n${'A'.repeat(64)}\n-----END PRIVATE KEY-----\n`
  const { top, pack } = await repositoryWith(t, {
    '.gitignore': 'dump.sql',
    'api/.dockerignore': '*.sqlite3',
    'api/.env': 'A=1',
    'api/dev.sqlite3': '',
    'api/manifest.json': '{"files":["!notes/"]}',
    'api/notes/a': '',
    'api/plans/a': '',
    'api/dump.sql': '',
    'api/id_rsa': '',
    'api/main.js': '',
    'api/node_modules/a/index.js': '',
    'api/p2p.yaml': '',
    'api/site.pem': key,
    'api/variables.txt': 'A=1',
    'api/what?': '',
    'api/video.mp4': pointer,
    'large/film': '',
    'twice/README': '',
    'twice/readme': '',
  })
  truncateSync(join(top, 'large/film'), 300 * 1_024 ** 2)
  symlinkSync('/etc/passwd', join(top, 'api/outside'))
  execFileSync('git', ['-C', top, 'add', 'api/.env'])

  const { outer, notes = [] } = await pack('true', {
    excluded: [join(top, 'api/plans')],
    reserved: [{ path: join(top, 'api/variables.txt'), hasVariables: true }],
  })
  assert.deepEqual(outer, ['.gitignore', 'api/.dockerignore', 'api/main.js', 'api/manifest.json'])
  assert.match(notes.join('\n'), /does not get twice\..*does not get large, because/s)
  assert.deepEqual((await pack('true', { omitsRepository: true })).outer, [])
})

test('a service with its own lock file is not drawn into the workspace around it', async (t) => {
  const { top, pack } = await repositoryWith(t, {
    'apps/web/package.json': '{}',
    'apps/web/package-lock.json': '{}',
    'package.json': '{"workspaces":["apps/*"]}',
    'package-lock.json': '{}',
    'go.work': '',
    'tsconfig.json': '{}',
  })
  assert.deepEqual((await pack()).outer, ['tsconfig.json'])

  await writeFolder(top, { 'package.json': '{"version":"2.0.0"}' })
  assert.deepEqual((await pack()).outer, ['package.json', 'tsconfig.json'])
})

test('a new folder repeats only a build that may look for it', ON_LINUX, async (t) => {
  const isReusedWith = async (command: string, added: string): Promise<boolean> => {
    const { top, pack, build } = await repositoryWith(t, { 'docs/a': '' })
    const { hashes, used } = await build(command)
    await writeFolder(top, { [added]: '' })

    const next = (await pack(command)).hashes
    assert.ok(hashes && next)
    return hasSameRepositoryInputs({ outer: { ownId: hashes.ownId, used: usedHashes(hashes, used) } } as never, next)
  }

  for (const added of ['apps/blog/a', 'README.md']) assert.equal(await isReusedWith('true', added), true)
  assert.equal(await isReusedWith('true', 'tsconfig.json'), false)
  for (const command of ['ls ..', 'test ! -e ../blog']) assert.equal(await isReusedWith(command, 'apps/blog/a'), false)
})

test('an installation is reused only by a source in the same folder of the repository', ON_LINUX, async (t) => {
  const { directory, pack } = await repositoryWith(t, { 'apps/web/package.json': '{}' })
  const { bundle, digest, sizeBytes } = await pack()
  const work = mkdtempSync(join(directory, 'shared'))
  const plan = { keys: ['the same commands and inputs'], knowsInputs: true, isWorkspace: false }

  const reusedSteps = async (within: string) => {
    const source = { digest, sizeBytes, content: createReadStream(bundle) }
    const reused = await prepareFolder(work, source, { isRepeated: true, isStrict: false, within, plan })
    if (reused === 0) {
      await writeFolder(join(work, 'app', within), { 'node_modules/tiny/index.js': '' })
      recordStep(work, 0)
    }
    return reused
  }

  assert.equal(await reusedSteps('apps/web'), 0)
  assert.equal(await reusedSteps('apps/web'), 1)
  assert.equal(await reusedSteps('apps/twin'), 0)
})
