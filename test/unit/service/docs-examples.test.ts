import assert from 'node:assert/strict'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { test, type TestContext } from 'node:test'
import { pathToFileURL } from 'node:url'
import { parse } from 'yaml'
import { startTestService, type TestableService } from '../../../src/testing/index.ts'
import { VIEWER } from './support/node.ts'

const root = resolve(import.meta.dirname, '../../..')

/** The service that the first TypeScript block behind a heading of the guide defines. */
async function exampleOf(t: TestContext, heading: string): Promise<TestableService> {
  const page = readFileSync(join(root, 'docs/guides/services.md'), 'utf8')
  const [, code] = /```ts\n([\s\S]*?)```/.exec(page.slice(page.indexOf(`\n## ${heading}\n`))) ?? []
  assert.ok(code, `the guide has a TypeScript block under ${heading}`)
  // Inside the project, where `p2p-core/service` is found.
  const folder = mkdtempSync(join(root, 'test/.example-'))
  t.after(() => rmSync(folder, { recursive: true }))
  const file = join(folder, 'main.ts')
  writeFileSync(file, code)
  return ((await import(pathToFileURL(file).href)) as { default: TestableService }).default
}

test('Middleware', async (t) => {
  const till = await startTestService(t, await exampleOf(t, 'Middleware'))
  const client = (caller: Parameters<typeof till.as>[0]) => till.as(caller) as unknown as { open(): Promise<unknown> }
  assert.deepEqual(await client({ ...VIEWER, role: 'operator' } as never).open(), { isOpen: true })
  assert.equal(till.metrics().timers.open?.count, 1)
  assert.deepEqual(
    till.lines.map(({ message, fields }) => [message, fields]),
    [['Called', { method: 'open', by: 'vic' }]],
  )
  await assert.rejects((till.client as unknown as { open(): Promise<unknown> }).open(), {
    details: { method: 'till/open', reason: 'PEOPLE_ONLY' },
  })
})

test('Serve HTTP from a TypeScript service', async (t) => {
  const services = { stock: { shipped: () => ['A1'] } }
  const shop = await startTestService(t, await exampleOf(t, 'Serve HTTP from a TypeScript service'), {
    services,
  })
  const get = async (path: string): Promise<Response> => fetch(`${await shop.url()}${path}`)
  assert.equal(await (await get('/hello')).text(), 'Hello 127.0.0.1')
  assert.deepEqual(await (await get('/shipped')).json(), ['A1'])
  assert.equal((await get('/')).status, 404)
})

const read = (file: string): string => readFileSync(join(root, 'examples/shop', file), 'utf8')
const linesOf = (text: string): string[] => text.split('\n').map((line) => line.trim())

test("the guide has the shop's p2p.yaml", () => {
  const page = readFileSync(join(root, 'docs/guides/services.md'), 'utf8')
  assert.deepEqual(parse(/```yaml\n([^]*?)```/.exec(page)?.[1] ?? ''), parse(read('p2p.yaml')))
})

for (const [guide, count] of Object.entries({ services: 5, tasks: 7 }))
  test(`the guide to ${guide} quotes the shop as it is`, () => {
    const page = readFileSync(join(root, `docs/guides/${guide}.md`), 'utf8')
    const excerpts = [...page.matchAll(/```ts\n\/\/ (\S+\.ts)\n([^]*?)\n```/g)]
    assert.equal(excerpts.length, count)
    for (const [, file = '', excerpt = ''] of excerpts) {
      const source = linesOf(read(file))
      let next = 0
      for (const line of linesOf(excerpt)) {
        next = source.indexOf(line, next) + 1
        assert.ok(next > 0, `${file} lacks the line: ${line}`)
      }
    }
  })
