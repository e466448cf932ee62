import assert from 'node:assert/strict'
import { realpathSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { findSource } from '../../../src/builds/tool/source-files.ts'
import { unneededParts } from '../../../src/builds/workspaces/needed-parts.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../bundles/archive/support.ts'

const FILES = {
  'package.json': '{"workspaces":["apps/*","packages/*"]}',
  'tsconfig.json': '{"references":[{"path":"apps/api"},{"path":"packages/db"}]}',
  'apps/web/package.json': '{"name":"web"}',
  'apps/web/src/api/client.js': '',
  'apps/api/package.json': '{"name":"api"}',
  'packages/db/package.json': '{"name":"@shop/db","dependencies":{"money":"*"}}',
  'packages/money/package.json': '{"name":"money"}',
  'config/site.json': '',
}
const OTHERS = ['apps/api', 'config', 'packages/db', 'packages/money']
const WITH_DB = ['packages/db', 'packages/money']

test('a service needs the parts of its workspace that it declares, imports, names or runs', async (t) => {
  const code = (text: string): object => ({ 'apps/web/src/pages/a.js': text })
  const described = (fields: object): object => ({ 'apps/web/package.json': JSON.stringify(fields) })
  const cases: [files: object, needed: string[], command?: string][] = [
    [{}, []],
    [code("import '../api/client'; fetch('/api/config', { ...money }); join(dirname, '..', 'public')"), []],
    [described({ peerDependencies: { '@shop/db': '*' } }), WITH_DB],
    [described({ dependencies: { cash: 'workspace:money@*' } }), ['packages/money']],
    [code("require('money/round')"), ['packages/money']],
    [code("import type { App } from '../../../api/main'"), ['apps/api']],
    [code("join(dirname, '..', '..', '..', '..', 'packages', name)"), WITH_DB],
    [code("join(findRoot(), 'packages/money/rates.json')"), ['packages/money']],
    [code("const root = resolve(dirname, '../../../..');\nread(join(root, 'config', 'site.json'))"), ['config']],
    [{ 'tsconfig.json': '{"compilerOptions":{"paths":{"@/db":["./packages/db/src"]}}}' }, WITH_DB],
    [{ ...code("import '../../../../shared'"), 'shared.js': "import 'money'" }, ['packages/money']],
    [{}, WITH_DB, 'node ../../packages/db/migrate.js'],
    [{}, OTHERS, 'pnpm --filter db migrate'],
    [described({ scripts: { migrate: 'npm run -w db up', start: 'npm run migrate && node .' } }), OTHERS],
    [described({ scripts: { test: 'turbo test', start: 'node -r dotenv/config .' } }), []],
  ]

  for (const [files, needed, command = ''] of cases) {
    const root = realpathSync(temporaryDirectory(t))
    await writeFolder(root, { ...FILES, ...files })
    const unneeded = unneededParts(await findSource(join(root, 'apps/web')), [command])
    assert.deepEqual(
      OTHERS.filter((part) => !unneeded.has(part)),
      needed,
      JSON.stringify(files) + command,
    )
  }
})
