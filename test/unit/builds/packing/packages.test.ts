import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { chmod, mkdir, readFile, realpath, symlink } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { promisify } from 'node:util'
import { packBundle } from '../../../../src/builds/packing/pack-bundle.ts'
import type { PackedBundle } from '../../../../src/bundles/archive/write-bundle.ts'
import { chunksOf, foldersIn, signed, writeFolder } from '../../bundles/archive/support.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

const run = promisify(execFile)
const PRELOAD = new URL('../../../../src/service/decorators.ts', import.meta.url).href
const MANIFEST = '{"name":"greeter","version":"1.2.3"}'

/** A pnpm-style repository with a service, a package that it uses and shared files. */
const REPOSITORY = {
  'shared/rates.ts': "import { unit } from '../units/unit'\nexport const rate: string = `0.19 ${unit}`\n",
  'units/unit.ts': "export const unit = 'EUR'\n",
  'packages/money/package.json': '{"name":"@shop/money","version":"1.0.0","type":"module","main":"src/index.ts"}',
  'packages/money/src/index.ts':
    "import { round } from './round.js'\nexport const cents = (n: number): number => round(n * 100)\n",
  'packages/money/src/round.ts':
    'enum Step { Cent = 1 }\nexport const round = (n: number): number => Math.round(n / Step.Cent)\n',
  'tsconfig.base.json':
    '{ "compilerOptions": { // for all\n "paths": { "@/*": ["services/greeter/lib/*"], "#rates": ["shared/rates"], } } }',
  'services/greeter/tsconfig.json': '{"extends":"../../tsconfig.base"}',
  'node_modules/.pnpm/fonts@2/node_modules/fonts/package.json':
    '{"name":"fonts","version":"2.0.0","main":"index","dependencies":{"tiny":"1"}}',
  'node_modules/.pnpm/fonts@2/node_modules/fonts/index.js':
    "const read = (name) => require('fs').readFileSync(require('path').join(__dirname, name), 'utf8')\n" +
    "const all = {}\nfor (const key of ['width']) all[key] = () => read('data/a.afm') + require('tiny')\nmodule.exports = all\n",
  'node_modules/.pnpm/fonts@2/node_modules/fonts/data/a.afm': '600',
  'node_modules/.pnpm/tiny@1/node_modules/tiny/package.json': '{"name":"tiny","version":"1.0.0"}',
  'node_modules/.pnpm/tiny@1/node_modules/tiny/index.js': "module.exports = 'tiny 1'\n",
  'node_modules/.pnpm/tiny@2/node_modules/tiny/package.json': '{"name":"tiny","version":"2.0.0"}',
  'node_modules/.pnpm/tiny@2/node_modules/tiny/index.js': "module.exports = 'tiny 2'\n",
  'services/greeter/manifest.json': MANIFEST,
  'services/greeter/package.json':
    '{"type":"module","dependencies":{"fonts":"2","tiny":"2","@shop/money":"workspace:*"}}',
  'services/greeter/settings.json': '{"colour":"red"}',
  'services/greeter/lib/template.txt': 'Dear',
  'services/greeter/lib/letter.ts':
    "import { readFileSync } from 'node:fs'\n" +
    "export const letter: string = readFileSync(`${__dirname}/template.txt`, 'utf8')\n",
  'services/greeter/main.ts': `
import { width } from 'fonts'
import tiny from 'tiny'
import { cents } from '@shop/money'
import { rate } from '../../shared/rates.ts'
import { rate as same } from '#rates'
import { letter } from '@/letter'
import template from './lib/template.txt' with { type: 'text' }
import settings from './settings.json'
console.log(JSON.stringify([width(), tiny, cents(1.5), rate, letter, settings.colour, same === rate, template]))
`,
}
const LINKS = {
  'services/greeter/node_modules/fonts': 'node_modules/.pnpm/fonts@2/node_modules/fonts',
  'services/greeter/node_modules/tiny': 'node_modules/.pnpm/tiny@2/node_modules/tiny',
  'services/greeter/node_modules/@shop/money': 'packages/money',
  'node_modules/.pnpm/fonts@2/node_modules/tiny': 'node_modules/.pnpm/tiny@1/node_modules/tiny',
}

/** Packs the folder and unpacks it as a node would. */
async function deployed(t: TestContext, folder: string): Promise<PackedBundle & { folder: string; paths: string[] }> {
  const top = temporaryDirectory(t)
  const result = await packBundle(folder, join(top, 'bundle'))
  const bytes = await readFile(join(top, 'bundle'))
  const folders = await foldersIn(join(top, 'folders'))
  const unpacked = await folders.unpack(signed(bytes), chunksOf(bytes), new AbortController().signal)
  return { ...result, folder: unpacked.folder, paths: result.manifest.files.map(({ path }) => path) }
}

test('packs the files that modules read outside the folder, except private ones, which it names', async (t) => {
  const top = await realpath(temporaryDirectory(t))
  const reads = (...paths: string[]): string => paths.map((path) => `new URL('${path}', import.meta.url)\n`).join('')
  await writeFolder(top, {
    '.gitignore': 'dump.sql\nvault/\n',
    'app/manifest.json': MANIFEST,
    'app/main.ts': `import '../shared/mail.ts'\nimport '../shared/any.ts'\n${reads('../.env', '../vault/token.txt', '../secrets/db', '..')}`,
    'shared/mail.ts': reads('./templates/', './link.txt', './absent.txt'),
    'shared/any.ts': 'export const pathOf = (name: string) => new URL(name, import.meta.url)',
    'shared/unused.txt': 'private',
    'shared/templates/welcome.html': 'Welcome',
    'shared/templates/dump.sql': 'private',
    'shared/templates/id_rsa': 'private',
    'vault/token.txt': 'private',
    '.env': 'KEY=private',
    'secrets/db': 'private',
  })
  await symlink(join(top, 'shared/unused.txt'), join(top, 'shared/link.txt'))
  await run('git', ['init', '-q'], { cwd: top })

  const { paths, notes = [] } = await deployed(t, join(top, 'app'))
  const shared = ['any.ts', 'mail.ts', 'templates/welcome.html'].map((name) => `_shared/shared/${name}`)
  assert.deepEqual(paths, [...shared, 'main.ts', 'manifest.json'])

  const warnings = notes.filter((note) => note.startsWith('Warning')).join('\n')
  for (const name of ['../.env', 'secrets/db', 'token.txt', 'dump.sql', 'id_rsa', 'link.txt', 'any.ts'])
    assert.ok(warnings.includes(name), `${name} is not in: ${warnings}`)
})

test('a tsconfig.json above the folder applies in the bundle, with the package that it extends', async (t) => {
  const top = await realpath(temporaryDirectory(t))
  await writeFolder(top, {
    'tsconfig.json': '{ "extends": "@acme/tsconfig", "compilerOptions": { "baseUrl": "app" } }',
    'node_modules/@acme/tsconfig/package.json': '{}',
    'node_modules/@acme/tsconfig/tsconfig.json':
      '{ "compilerOptions": { "jsx": "preserve", "jsxImportSource": "tags" } }',
    'node_modules/tags/package.json': '{ "type": "module", "exports": { "./jsx-runtime": "./index.js" } }',
    'node_modules/tags/index.js': 'export const jsx = (tag) => tag',
    'app/manifest.json': MANIFEST,
    'app/main.ts': "import { mail } from 'views/mail'\nconsole.log(mail)",
    'app/views/mail.tsx': 'export const mail = <b />',
  })

  for (const folder of [join(top, 'app'), (await deployed(t, join(top, 'app'))).folder]) {
    const { stdout } = await run(process.execPath, [
      '--conditions=source',
      '--import',
      PRELOAD,
      join(folder, 'main.ts'),
    ])
    assert.equal(stdout, 'b\n')
  }
})

test('runs a monorepo service identically in a test and when deployed', async (t) => {
  const top = await realpath(temporaryDirectory(t))
  await writeFolder(top, REPOSITORY)
  for (const [path, target] of Object.entries(LINKS)) {
    await mkdir(dirname(join(top, path)), { recursive: true })
    await symlink(join(top, target), join(top, path), 'junction')
  }
  const saysOf = async (folder: string): Promise<unknown> => {
    const args = ['--conditions=source', '--disable-warning=ExperimentalWarning', '--import', PRELOAD]
    const { stdout } = await run(process.execPath, [...args, join(folder, 'main.ts')])
    return JSON.parse(stdout)
  }
  const source = join(top, 'services/greeter')
  const expected = ['600tiny 1', 'tiny 2', 150, '0.19 EUR', 'Dear', 'red', true, 'Dear']
  assert.deepEqual(await saysOf(source), expected)
  const { folder, leftOut } = await deployed(t, source)
  assert.deepEqual(await saysOf(folder), expected)
  assert.deepEqual(leftOut, [])
})

const WITH_PACKAGE = {
  'manifest.json': MANIFEST,
  'main.ts': "import { shout } from 'shout'\nexport const said: string = shout('a')\n",
  'package.json': '{"dependencies":{"shout":"^1.0.0","p2p-core":"^3.0.0"},"devDependencies":{"tool":"1"}}',
  'node_modules/p2p-core/package.json': '{"version":"3.0.0"}',
  'node_modules/tool/package.json': '{"version":"1.0.0"}',
  'node_modules/shout/package.json': '{"version":"1.0.1","dependencies":{"up":"1"}}',
  'node_modules/shout/test/index.test.js': '',
  'node_modules/shout/node_modules/up/package.json': '{"version":"2.0.0"}',
}

test('packs installed packages, except development tools and P2P Core itself', async (t) => {
  const folder = join(temporaryDirectory(t), 'service')
  await writeFolder(folder, WITH_PACKAGE)
  const own = ['main.ts', 'manifest.json', 'package.json']
  const packages = ['node_modules/up/package.json', 'package.json', 'test/index.test.js']
  const expected = [...own, ...packages.map((path) => `node_modules/shout/${path}`)].sort()
  assert.deepEqual((await deployed(t, folder)).paths, expected)
  const exec = '{"name":"greeter","version":"1.2.3","exec":{"command":"node","args":["main.ts"]}}'
  await writeFolder(folder, { 'manifest.json': exec })
  const paths = [...expected, 'node_modules/p2p-core/package.json'].sort()
  assert.deepEqual((await deployed(t, folder)).paths, paths, 'an exec program bundles its own copy')
})

test('packs node_modules unchanged if it is listed or part of a build', async (t) => {
  const top = temporaryDirectory(t)
  const exec = { name: 'greeter', version: '1.2.3', exec: { command: 'node' } }
  await writeFolder(top, {
    'node_modules/unused/package.json': '{}',
    'web/manifest.json': JSON.stringify({ ...exec, files: ['node_modules'] }),
    'web/node_modules/next/package.json': '{"optionalDependencies":{"unused":"1","used":"1"}}',
    'web/node_modules/next/node_modules/deep/index.js': '',
    'web/node_modules/used/index.js': '',
    'app/manifest.json': JSON.stringify(exec),
    'app/.output/server/node_modules/next/package.json': '{"dependencies":{"unused":"1"}}',
  })
  const packages = ['next/node_modules/deep/index.js', 'next/package.json', 'used/index.js']
  const named = packages.map((path) => `node_modules/${path}`)
  assert.deepEqual((await deployed(t, join(top, 'web'))).paths, ['manifest.json', ...named])
  const built = '.output/server/node_modules/next/package.json'
  assert.deepEqual((await deployed(t, join(top, 'app'))).paths, [built, 'manifest.json'])
})

test('makes package commands runnable as npm start expects', { skip: process.platform === 'win32' }, async (t) => {
  const folder = join(temporaryDirectory(t), 'service')
  const packageJson = '{"name":"shout","version":"1.0.1","bin":{"shout":"./cli.sh"}}'
  await writeFolder(folder, {
    ...WITH_PACKAGE,
    'node_modules/shout/package.json': packageJson,
    'node_modules/shout/cli.sh': '#!/bin/sh\necho "$1!"\n',
  })
  await chmod(join(folder, 'node_modules/shout/cli.sh'), 0o755)
  const { folder: unpacked } = await deployed(t, folder)
  assert.equal((await run(join(unpacked, 'node_modules/.bin/shout'), ['here'])).stdout, 'here!\n')
})

test('lists native packages with their platforms', async (t) => {
  const folder = join(temporaryDirectory(t), 'service')
  const elf = Buffer.alloc(64)
  elf.write('\x7fELF', 'latin1')
  elf.writeUInt16LE(0x3e, 18)
  await writeFolder(folder, { ...WITH_PACKAGE, 'node_modules/shout/build/shout.node': elf.toString('latin1') })
  const { native } = await packBundle(folder, join(folder, '../bundle'))
  assert.deepEqual(native, [{ name: 'shout', platforms: ['linux-x64'] }])
})

test('rejects a missing package or a lockfile mismatch and explains the fix', async (t) => {
  const lock = JSON.stringify({ packages: { 'service/node_modules/shout': { version: '1.0.0' } } })
  const cases: [Record<string, string>, { reason: string; entry: string; remedy: RegExp }][] = [
    [
      { 'service/main.ts': "import 'shouts'\n" },
      { reason: 'not-installed', entry: '"main.ts"', remedy: /"shouts".*npm install/ },
    ],
    [
      { 'package-lock.json': lock },
      {
        reason: 'not-as-locked',
        entry: '"node_modules/shout"',
        remedy: /at version 1\.0\.1.*requires 1\.0\.0.*npm ci/,
      },
    ],
  ]
  for (const [files, { reason, entry, remedy }] of cases) {
    const top = temporaryDirectory(t)
    await writeFolder(join(top, 'service'), WITH_PACKAGE)
    await writeFolder(top, files)
    const details = { reason, entry }
    await assert.rejects(packBundle(join(top, 'service'), join(top, 'bundle')), {
      code: 'P2P_BUNDLE_DEPENDENCY',
      message: remedy,
      details,
    })
  }
})

test('adds batch files for the package commands that Windows can run', async (t) => {
  const folder = join(temporaryDirectory(t), 'service')
  const bin = { script: 'bin/cli', native: 'cli.exe', shell: 'cli.sh' }
  await writeFolder(folder, {
    ...WITH_PACKAGE,
    'node_modules/shout/package.json': JSON.stringify({ name: 'shout', version: '1.0.1', bin }),
    'node_modules/shout/bin/cli': '#!/usr/bin/env -S node --no-warnings\r\n',
    'node_modules/shout/cli.exe': 'MZ',
    'node_modules/shout/cli.sh': '#!/bin/sh\nnode x\n',
  })
  const { folder: unpacked, paths } = await deployed(t, folder)
  const batch = (name: string): Promise<string> => readFile(join(unpacked, `node_modules/.bin/${name}.cmd`), 'utf8')
  assert.equal(await batch('script'), '@node --no-warnings "%~dp0..\\shout\\bin\\cli" %*\r\n')
  assert.equal(await batch('native'), '@"%~dp0..\\shout\\cli.exe" %*\r\n')
  assert.ok(!paths.includes('node_modules/.bin/shell.cmd'))
})
