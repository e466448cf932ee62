import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { test } from 'node:test'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import { systemFiles } from '../../../../src/platform/index.ts'
import { usesNeighbours, type RunSpec } from '../../../../src/runtime/drivers/instance-run.ts'
import { TranspileCache } from '../../../../src/runtime/drivers/transpile-cache.ts'

test('transpiles files outside the folder only for a service that may use them', async (t) => {
  const top = realpathSync(mkdtempSync(join(tmpdir(), 'p2p-transpile-')))
  t.after(() => rmSync(top, { recursive: true }))
  mkdirSync(join(top, 'shop'))
  const main = join(top, 'shop/main.ts')
  const other = join(top, 'keys.ts')
  writeFileSync(main, "import { key } from '../keys'\nexport const own: string = key\n")
  writeFileSync(other, "export const key: string = 'secret'\n")
  const cache = new TranspileCache({ files: systemFiles, log: silentLogger }, join(top, 'results'))
  const mine = await cache.of(join(top, 'shop'), main, true)
  assert.deepEqual([Object.keys(mine.translated), mine.shared], [[main, other], [other]])
  const deployed = await cache.of(join(top, 'shop'), main, false)
  assert.deepEqual([Object.keys(deployed.translated), deployed.shared], [[main], []])
})

test('transpiles TypeScript packages and leaves others unchanged', async (t) => {
  const top = realpathSync(mkdtempSync(join(tmpdir(), 'p2p-transpile-')))
  t.after(() => rmSync(top, { recursive: true }))
  const write = (path: string, text: string): void => {
    mkdirSync(dirname(join(top, path)), { recursive: true })
    writeFileSync(join(top, path), text)
  }
  write('main.ts', "import { tax } from '@shop/tax/rates'\nimport 'built'\nimport 'absent'\nexport default tax\n")
  write('node_modules/@shop/tax/package.json', '{"exports":{"./*":{"types":"./*.d.ts","default":"./src/*.ts"}}}')
  write('node_modules/@shop/tax/src/rates.ts', 'export enum tax { Food = 7 }\n')
  write('node_modules/built/package.json', '{"exports":{"source":"./src/a.ts","default":"./a.js"}}')
  write('node_modules/built/src/a.ts', 'export const a = 1\n')
  const cache = new TranspileCache({ files: systemFiles, log: silentLogger }, join(top, 'results'))
  const { translated } = await cache.of(top, join(top, 'main.ts'), false)
  const own = ['main.ts', 'node_modules/@shop/tax/src/rates.ts']
  assert.deepEqual(
    Object.keys(translated),
    own.map((path) => join(top, path)),
  )
})

test('denies a bundle files outside its folder, whether it is run or only inspected', () => {
  const order = (generation: number | undefined, isOnlyDescribed: boolean): RunSpec =>
    ({ spec: { generation }, isOnlyDescribed }) as RunSpec
  assert.ok(usesNeighbours(order(undefined, false)))
  assert.ok(!usesNeighbours(order(1, false)))
  assert.ok(!usesNeighbours(order(undefined, true)))
})
