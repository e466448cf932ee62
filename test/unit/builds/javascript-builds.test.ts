import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { chmodSync, mkdirSync, realpathSync, renameSync, rmSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { knownProgram } from '../../../src/builds/detect/known-program.ts'
import { buildCommands } from '../../../src/builds/tool/commands.ts'
import { expectedVariables } from '../../../src/builds/tool/expected-variables.ts'
import { keepPackageManager } from '../../../src/builds/tool/keep-package-manager.ts'
import { findSource } from '../../../src/builds/tool/source-files.ts'
import { commitFolder } from '../../support/git-repository.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../bundles/archive/support.ts'

type Files = Record<string, string>

async function folderOf(t: TestContext, files: Files): Promise<string> {
  const folder = realpathSync(temporaryDirectory(t))
  await writeFolder(folder, files)
  return folder
}

async function commandsOf(folder: string): Promise<string[]> {
  const { install, build } = buildCommands(await findSource(folder))
  return [...install, ...build].map((each) => `${each.folder}$ ${each.line.replace(/ (--|\|\|).*/, '')}`)
}

async function buildWithPnpm(t: TestContext, packageName: string): Promise<string> {
  const work = await folderOf(t, {
    'home/pnpm/package.json': JSON.stringify({ name: packageName }),
    'home/pnpm/bin/pnpm.cjs': '#!/bin/sh\necho "$1 $pnpm_config_verify_deps_before_run"',
  })
  chmodSync(join(work, 'home/pnpm/bin/pnpm.cjs'), 0o755)
  mkdirSync(join(work, 'home/.local/bin'), { recursive: true })
  symlinkSync('../../pnpm/bin/pnpm.cjs', join(work, 'home/.local/bin/pnpm'))
  return work
}

test("a build's pnpm runs wherever its output is, and does not install again", async (t) => {
  const work = await buildWithPnpm(t, 'pnpm')
  assert.equal(keepPackageManager('pnpm', join(work, 'app'), join(work, 'home')), 'script')

  rmSync(join(work, 'home'), { recursive: true })
  renameSync(join(work, 'app'), join(work, 'other node'))
  assert.equal(String(execFileSync(join(work, 'other node/.p2p/bin/pnpm'), ['a b'])), 'a b false\n')
})

test('a command that only downloads pnpm is not copied', async (t) => {
  const work = await buildWithPnpm(t, 'corepack')
  assert.equal(keepPackageManager('pnpm', join(work, 'app'), join(work, 'home')), 'unavailable')
})

test('installs and builds linked packages first, and each only once', async (t) => {
  const root = await folderOf(t, {
    'api/package.json': '{"dependencies":{"ui":"file:../ui"}}',
    'ui/package.json': '{"scripts":{"build":"tsc"},"dependencies":{"core":"../core"}}',
    'core/package.json': '{"devDependencies":{"api":"link:../api"}}',
  })
  commitFolder(root)

  assert.deepEqual(await commandsOf(join(root, 'api')), [
    'core$ npm install',
    'ui$ npm install',
    'ui$ npm run build',
    'api$ npm install',
  ])
})

test('runs a declared generator only if its files are missing and no script runs it', async (t) => {
  const cases: [scripts: Files, files: Files, expected: string[]][] = [
    [{ codegen: 'graphql-codegen' }, {}, ['$ npm run codegen']],
    [{ codegen: 'graphql-codegen' }, { 'src/gql/index.ts': '' }, []],
    [{ codegen: 'graphql-codegen', postinstall: 'npm run codegen' }, {}, []],
    [{ generate: 'nuxt generate', 'db:generate': 'drizzle-kit generate' }, {}, []],
  ]
  for (const [scripts, files, expected] of cases) {
    const folder = await folderOf(t, {
      'package.json': JSON.stringify({ scripts }),
      'src/a.ts': "import './gql'",
      ...files,
    })
    assert.deepEqual((await commandsOf(folder)).slice(1), expected)
  }
})

test('expects the variables that Astro and package managers read during a build', async (t) => {
  const folder = await folderOf(t, {
    'package.json': '{"dependencies":{"astro":"5"}}',
    'src/a.ts': "import.meta.env.JWT_SECRET ?? 'weak'; process.env.LATER",
    '.npmrc': `//npm.example/:_authToken=\${NPM_TOKEN}`,
    '.mvn/settings.xml': `<password>\${env.MAVEN_TOKEN}</password>`,
  })
  assert.deepEqual(expectedVariables(await findSource(folder), {}), ['JWT_SECRET', 'MAVEN_TOKEN', 'NPM_TOKEN'])
})

test('AdonisJS starts in its build folder if only that has its assets', async (t) => {
  const folder = await folderOf(t, { 'adonisrc.ts': '', 'build/bin/server.js': '' })
  assert.doesNotMatch(JSON.stringify(knownProgram(folder)), /cd build/)

  await writeFolder(folder, { 'build/public/assets/.vite/manifest.json': '{}' })
  assert.match(JSON.stringify(knownProgram(folder)), /cd build && exec node bin\/server\.js/)
})
