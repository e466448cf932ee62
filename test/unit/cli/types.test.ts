import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { test } from 'node:test'
import { z } from 'zod'
import type { DescribedService } from '../../../src/client/session/find-service.ts'
import type { ApiJsonSchema } from '../../../src/api/types.ts'
import { clientTypes, methodMember } from '../../../src/cli/typescript/client-types.ts'
import { docComment, typeOfSchema } from '../../../src/cli/typescript/type-of-schema.ts'

const root = resolve(import.meta.dirname, '../../..')

/** Returns the generated type on one line. */
function typed(schema: z.ZodType, io: 'input' | 'output' = 'output'): string {
  const json = z.toJSONSchema(schema, { io }) as object
  return typeOfSchema(json, { isInput: io === 'input', indent: '' }).replaceAll(/\s+/g, ' ')
}

test('converts a schema to the matching type', () => {
  const cases: [z.ZodType, string][] = [
    [z.string(), 'string'],
    [z.int(), 'number'],
    [z.null(), 'null'],
    [z.unknown(), 'unknown'],
    [z.literal('a'), '"a"'],
    [z.enum(['a', 'b']), '"a" | "b"'],
    [z.string().nullable(), 'string | null'],
    [z.array(z.union([z.string(), z.number()])), '(string | number)[]'],
    [z.tuple([z.string(), z.number()]), '[string, number]'],
    [z.tuple([z.string()], z.number()), '[string, ...number[]]'],
    [z.record(z.string(), z.number()), 'Record<string, number>'],
    [z.strictObject({}), 'Record<string, never>'],
    [z.object({ a: z.string(), b: z.number().optional() }), '{ a: string b?: number }'],
    [z.object({ 'odd-name': z.boolean() }), '{ "odd-name": boolean }'],
    [z.array(z.object({ a: z.string() })), '{ a: string }[]'],
    [z.intersection(z.object({ a: z.string() }), z.object({ b: z.string() })), '{ a: string b: string }'],
  ]
  for (const [schema, expected] of cases) assert.equal(typed(schema), expected)
})

test('makes a property with a default optional in inputs and required in results', () => {
  const schema = z.object({ days: z.number().default(14) })
  assert.equal(typed(schema, 'input'), '{ days?: number }')
  assert.equal(typed(schema, 'output'), '{ days: number }')
})

test('terminates on a recursive schema', () => {
  const tree: z.ZodType = z.lazy(() => z.object({ children: z.array(tree) }))
  assert.match(typed(tree), /^\{ children: \{ children: .*unknown/)
})

test('uses unknown for unsupported constructs', () => {
  assert.equal(typeOfSchema({}, { isInput: false, indent: '' }), 'unknown')
  assert.equal(typeOfSchema({ anyOf: [{ type: 'string' }, {}] }, { isInput: false, indent: '' }), 'unknown')
  assert.equal(typeOfSchema({ enum: [{ a: 1 }, 'b'] }, { isInput: false, indent: '' }), 'unknown')
})

test('prevents a description from closing its comment', () => {
  assert.doesNotMatch(docComment('a */ evil()\nb', ''), /\*\/ evil/)
})

const details = (name: string, methods: Partial<DescribedService['method_details'][number]>[]): DescribedService => ({
  status: 'running',
  health: 'healthy',
  info: {
    name,
    version: '1.0.0',
    description: 'Lends */ books',
    metadata: { builtin: false, started_at: null, failure: null },
  },
  methods: [],
  method_details: methods.map((method) => ({
    name: 'm',
    description: '',
    params: null,
    result: null,
    required_role: 'viewer',
    timeout_ms: 1,
    cache_ttl_ms: 0,
    ...method,
  })),
})

test('requires the parameters if any of them is required, whatever its name', () => {
  for (const name of ['n', '$', 'id', 'two words', 'why?', 'a": b']) {
    const isRequired = (schema: z.ZodType): boolean => {
      const params = z.toJSONSchema(z.object({ [name]: schema }), { io: 'input' }) as ApiJsonSchema
      return details('a', [{ params }])
        .method_details.map((method) => methodMember(method))
        .join('')
        .includes('(params: ')
    }
    assert.deepEqual([z.int(), z.int().optional(), z.int().default(1)].map(isRequired), [true, false, false], name)
  }
})

test('generates a file that compiles and types calls, targets, tasks and keys', (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'p2p-types-'))
  t.after(() => rmSync(folder, { recursive: true }))
  for (const name of ['p2p-core', '@types', 'zod']) {
    mkdirSync(join(folder, 'node_modules'), { recursive: true })
    symlinkSync(name === 'p2p-core' ? root : join(root, 'node_modules', name), join(folder, 'node_modules', name))
  }
  writeFileSync(join(folder, 'package.json'), '{"type":"module"}')
  const lend = z.strictObject({ id: z.int(), days: z.number().default(14) })
  const params = z.toJSONSchema(lend, { io: 'input' }) as ApiJsonSchema
  const result = z.toJSONSchema(z.object({ title: z.string() })) as ApiJsonSchema
  const hidden = details('', [{ name: 'reserve', params, result }]).method_details
  const services = [
    details('library', [
      { name: 'lend', params, result },
      { name: 'anything' },
      { name: 'tail', stream: true, item: { type: 'string' } },
    ]),
    details('li-brary', []),
    details('Li_Brary', []),
    { ...details('shop-stock', []), key: 'stock', private_method_details: hidden },
    { ...details('stock', [{ name: 'foreign' }]) },
    { ...details('neighbour', []), private_method_details: hidden },
  ]
  writeFileSync(join(folder, 'services.ts'), clientTypes(services))
  const use = (line: string): string =>
    `import type { ClusterServices } from './services.ts'\ndeclare const s: ClusterServices\ndeclare const proxy: import('p2p-core/service').ServiceProxy\nvoid [s, proxy]\n${line}\n`
  const good = [
    "const title: string = (await s.library.lend({ id: 7 })).title; await s.library.coordinator.lend({ id: 7, days: 3 }); await s.library['edge-1']?.lend({ id: 1 })",
    "await proxy.stock.reserve({ id: 1 }); await s['shop-stock'].reserve({ id: 1 }); await proxy.untyped.anything()",
    'const { task } = await proxy.stock.later.reserve({ id: 1 }, { delayMs: 5, id: "a", key: "b" }); task.trim(); await s.library.later.anything()',
    'await s.library.anything(); for await (const line of await s.library.tail()) line.trim(); void title; export {}',
  ]
  writeFileSync(join(folder, 'good.ts'), use(good.join('\n')))
  writeFileSync(join(folder, 'bad-param.ts'), use("await s.library.lend({ id: 'seven' }); export {}"))
  writeFileSync(join(folder, 'bad-missing.ts'), use('await s.library.lend({}); export {}'))
  writeFileSync(join(folder, 'bad-method.ts'), use('await s.library.steal({}); export {}'))
  writeFileSync(join(folder, 'bad-key.ts'), use('await proxy.stock.foreign(); export {}'))
  writeFileSync(join(folder, 'bad-task.ts'), use('await proxy.stock.later.reserve({}); export {}'))
  writeFileSync(join(folder, 'bad-private.ts'), use('await s.neighbour.reserve({ id: 1 }); export {}'))
  const base = { extends: join(root, 'tsconfig.json'), include: ['*.ts'], exclude: [] }
  writeFileSync(join(folder, 'tsconfig.json'), JSON.stringify(base))
  const { stdout } = spawnSync(join(root, 'node_modules/.bin/tsc'), ['-p', folder], { encoding: 'utf8' })
  const wrong = [...new Set([...stdout.matchAll(/([\w-]+)\.ts\(\d+,\d+\): error/g)].map((match) => match[1]))].sort()
  assert.deepEqual(wrong, ['bad-key', 'bad-method', 'bad-missing', 'bad-param', 'bad-private', 'bad-task'], stdout)
})
