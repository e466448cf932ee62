/* Compares the metadata of generated classes with what the TypeScript compiler emits. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { join, resolve } from 'node:path'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { fc } from '../../../support/fast-check.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { writeFolder } from '../../bundles/archive/support.ts'

const run = promisify(execFile)
const root = resolve(import.meta.dirname, '../../../..')

const TYPES = [
  ...'string number boolean bigint any unknown object Date Other Shape Level Colour Local Response Word Id Typed'.split(
    ' ',
  ),
  'string[]',
  'Array<Other>',
  'readonly number[]',
  '[string, number]',
  'Promise<Map<string, Other[]>>',
  'Record<string, number>',
  "'a' | 'b'",
  '1 | -2',
  'string | number',
  'string | null',
  'Other | undefined',
  '(number)',
  '`a${string}b${number}`',
  '{ a: string; b(): void }',
  '(a: string, b: number) => void',
  'all.Other',
  "\n  | 'long'\n  | 'list'",
]

const HEAD = `import { Other, Shape, Level, Colour } from './other.js'
import * as all from './other.js'
import type { Typed } from './other.js'
class Local {}
interface Response { a: 1 }
type Word = 'x' | 'y'
type Id = number
const odd = [/[@'"]\\/@a b: c/, \`@mark \${'}'} a: b\`, '@mark c: d'] // @mark e: f
const stored = new Map<unknown, Record<string, unknown>>()
const keyOf = (target: any, key: unknown) => \`\${target.name ?? target.constructor.name}.\${String(key)}\`
const nameOf = (value: any): unknown => (Array.isArray(value) ? value.map(nameOf) : (value?.name ?? 'none'))
;(Reflect as any).metadata = (name: string, value: unknown) => (target: any, key: unknown) =>
  void stored.set(keyOf(target, key), { ...stored.get(keyOf(target, key)), [name]: nameOf(value) })
const mark: any = (target: any, key: unknown) => console.log(keyOf(target, key), Object.entries(stored.get(keyOf(target, key)) ?? {}).sort().join(' '))
const marks = { with: (..._options: unknown[]) => mark }
`

const type = fc.constantFrom(...TYPES)
const decorator = fc.constantFrom('@mark', '@marks.with({ a: [1, 2] }, () => odd)', '@mark @marks.with()\n')
const parameters = fc
  .array(fc.tuple(fc.constantFrom('', '@mark '), type), { maxLength: 3 })
  .map((list) => list.map(([marked, each], index) => `${marked}p${index}: ${each}`).join(', '))
const member = fc.oneof(
  fc
    .tuple(
      fc.constantFrom('', 'readonly ', 'static '),
      fc.constantFrom('', '?'),
      type,
      fc.constantFrom('', ';', ' = null as any'),
    )
    .map(([a, b, c, d]) => `${a}NAME${b}: ${c}${d}`),
  fc.tuple(parameters, type).map(([list, result]) => `NAME(${list}): ${result} { return null as any }`),
  parameters.map((list) => `async NAME(${list}) {}`),
  type.map((each) => `get NAME(): ${each} { return null as any }`),
  fc.constant('NAME = 1'),
)
const declaration = fc.tuple(decorator, parameters, fc.array(fc.tuple(decorator, member), { maxLength: 5 }))

for (const strict of [true, false]) {
  test(`decorators see the types that tsc gives them, with strict: ${strict}`, async (t) => {
    const classes = fc.sample(declaration, 60).map(([marked, list, members], index) => {
      const body = members.map(([each, text], number) => `  ${each} ${text.replace('NAME', `m${number}`)}\n`)
      return `${marked} export class C${index} {\n${body.join('')}  constructor(${list}) {}\n}\n`
    })
    const folder = temporaryDirectory(t, 'p2p-metadata-')
    const options = { strict, experimentalDecorators: true, emitDecoratorMetadata: true }
    await writeFolder(folder, {
      'package.json': '{"type":"module"}',
      'tsconfig.json': JSON.stringify({
        compilerOptions: { ...options, target: 'es2022', module: 'nodenext', outDir: 'out' },
      }),
      'other.ts': `export class Other {}\nexport interface Shape { a: 1 }\nexport interface Typed { a: 1 }\nexport enum Level { A, B }\nexport enum Colour { Red = 'red' }`,
      'main.ts': HEAD + classes.join(''),
    })

    // The classes have type errors, which do not change the output.
    await run(process.execPath, [join(root, 'node_modules/typescript/bin/tsc'), '-p', folder]).catch(() => {})
    const expected = await run(process.execPath, [join(folder, 'out/main.js')])
    const preload = ['--conditions=source', '--import', join(root, 'src/service/decorators.ts')]
    const actual = await run(process.execPath, [...preload, join(folder, 'main.ts')])
    assert.match(expected.stdout, /design:paramtypes/)
    assert.deepEqual(actual.stdout.split('\n').sort(), expected.stdout.split('\n').sort())
  })
}
