/* Generates expressions for values of every built-in type, each with what must arrive or with the error that its sender must get. */
import assert from 'node:assert/strict'
import { fc } from '../fast-check.ts'
import type { Order, Outcome } from './probe.ts'

export type Language = 'ts' | 'py'

/** `path` leads to the first part that cannot be sent, and `fix` is part of the advice. */
type Sample = { source: string; arrives: unknown } | { source: string; path: string; fix: string }

/** On the first ways, the caller sends the value. On the others, the called service does. */
const INPUT_WAYS = ['parameter', 'task', 'signal', 'subscribe', 'on']
export const WAYS = [...INPUT_WAYS, 'result', 'item', 'task result', 'step', 'progress']

const DAY = '2030-01-31'
const NUMBER_ARRAYS = 'Int8 Uint8Clamped Int16 Uint16 Int32 Uint32 Float32 Float64 BigInt64 BigUint64'.split(' ')

const SENT: Record<Language, [source: string, arrives: unknown][]> = {
  ts: [
    [`new Date('${DAY}')`, `${DAY}T00:00:00.000Z`],
    ["new URL('https://shop.example/a')", 'https://shop.example/a'],
    ['{ absent: undefined, [Symbol()]: 1 }', {}],
    ["{ constructor: 'Ferrari', prototype: true }", { constructor: 'Ferrari', prototype: true }],
    ['Object.groupBy([1], String)', { 1: [1] }],
    ['new (class Empty {})()', {}],
    ['new (class { id = 1; read = () => 1; hooks = { done() {} }; get age() { return 2 } })()', { id: 1, hooks: {} }],
    ['new (class { #cents = 5; toJSON() { return this.#cents } })()', 5],
    ['{ id: 1, toJSON() { return this } }', { id: 1 }],
    [`{ toJSON: () => new Date('${DAY}') }`, `${DAY}T00:00:00.000Z`],
    ['(class Rows extends Array {}).of(1)', [1]],
    ["'\\ud800\\0'", '\ud800\0'],
  ],
  py: [
    ['datetime.datetime(2030, 1, 31, tzinfo=datetime.timezone.utc)', `${DAY}T00:00:00+00:00`],
    ['datetime.date(2030, 1, 31)', DAY],
    ['datetime.time(12)', '12:00:00'],
    ['decimal.Decimal("19.90")', '19.90'],
    ['uuid.UUID(int=0)', '00000000-0000-0000-0000-000000000000'],
    ['Size.SMALL', 'small'],
    ['{1: 2, "constructor": 3, "prototype": 4}', { 1: 2, constructor: 3, prototype: 4 }],
    ['collections.Counter("aa")', { a: 2 }],
    ['collections.namedtuple("Point", "x y")(1, 2)', [1, 2]],
    ['types.MappingProxyType({"a": 1})', { a: 1 }],
    ['"\\ud800\\0"', '\ud800\0'],
  ],
}

/** By the advice that they get. */
const REFUSED: Record<Language, Record<string, string[]>> = {
  ts: {
    '[...value]': ['new Set([1])', '[1].values()', ...NUMBER_ARRAYS.map((kind) => `new ${kind}Array(1)`)],
    'Object.fromEntries': ['new Map()', 'new (class Prices extends Map { unit = 1 })()', 'new Headers()'],
    base64: ["Buffer.from('a')", 'new Uint8Array(1)', 'new ArrayBuffer(1)', 'new DataView(new ArrayBuffer(1))'],
    'value.bytes()': ['new Blob([])'],
    'null or a string': ['NaN', 'Infinity', '-Infinity'],
    'String(value)': ['1n', 'new URLSearchParams()'],
    'Send a string': ['Symbol()'],
    'invalid Date': ['new Date(NaN)'],
    'Await it': ['Promise.resolve()'],
    'value.message': ['new TypeError()', 'new DOMException()'],
    'value.source': ['/a/'],
    'value.json()': ['new Response()'],
    'value.valueOf()': ['Object(1)', "Object('a')", 'Object(true)'],
    'Array.fromAsync': ['new ReadableStream()', '(async function* () {})()'],
    'plain object': ['new WeakMap()', 'new WeakSet()', 'new WeakRef({})', 'new (class { #a; get a() {} })()'],
  },
  py: {
    'sorted(value)': ['{1}', 'frozenset()'],
    base64: ['b"a"', 'bytearray(1)', 'memoryview(b"a")'],
    'Use None': ['float("nan")', 'float("inf")'],
    'as a string': ['2**53', '-2**64'],
    'value.real': ['1j'],
    'list(value)': ['range(1)', 'iter([])', '{}.keys()', 'collections.deque()', '(it for it in [])'],
    'value.tolist()': ['array.array("i")'],
    'str(value)': ['pathlib.Path("a")', 'fractions.Fraction(1, 3)', 'KeyError()'],
    'total_seconds()': ['datetime.timedelta(1)'],
    'value.pattern': ['re.compile("a")'],
    'Use a string': ['{(1, 2): 3}', '{None: 1}'],
    'Call it': ['print', 'int'],
    dataclass: ['object()', 'types.SimpleNamespace()'],
  },
}

const BAD_SHAPES: Record<Language, Sample[]> = {
  ts: [
    { source: '((loop) => (loop.self = loop))({})', path: '.self', fix: 'circular reference' },
    { source: 'Array.from({ length: 10_000 }).reduce((inner) => [inner], [])', path: '[0][0]', fix: 'levels deep' },
  ],
  py: [
    { source: 'cycle()', path: '.self', fix: 'circular reference' },
    { source: 'nested(10_000)', path: '[0][0]', fix: 'levels deep' },
  ],
}

function leavesOf(language: Language): Sample[] {
  const refused = Object.entries(REFUSED[language]).flatMap(([fix, sources]) =>
    sources.map((source) => ({ source, path: '', fix })),
  )
  return [...SENT[language].map(([source, arrives]) => ({ source, arrives })), ...refused, ...BAD_SHAPES[language]]
}

/** Puts a sample into a container. `$` stands for it in `template`. */
function inside(template: string, key: string | 0, sample: Sample): Sample {
  const source = template.replace('$', () => sample.source)
  if ('arrives' in sample) return { source, arrives: key === 0 ? [sample.arrives] : { [key]: sample.arrives } }
  return { source, path: `${key === 0 ? '[0]' : `.${key}`}${sample.path}`, fix: sample.fix }
}

const CONTAINERS: Record<Language, [template: string, key: string | 0][]> = {
  ts: [
    ['[$]', 0],
    ['{ part: $ }', 'part'],
    ['new (class { field = $ })()', 'field'],
    ['{ toJSON: () => [$] }', 0],
  ],
  py: [
    ['[$]', 0],
    ['($,)', 0],
    ['{"part": $}', 'part'],
    ['Box($)', 'content'],
  ],
}

function generatedOf(language: Language): fc.Arbitrary<Sample> {
  const json = fc.jsonValue({ maxDepth: 2, stringUnit: 'binary' }).map((value) => JSON.stringify(value))
  const parse = language === 'ts' ? 'JSON.parse' : '__import__("json").loads'
  // Python refuses numbers that JSON may have rounded.
  const plain = json
    .filter((text) => !/__proto__|e\+|\d{16}/.test(text))
    .map((text) => ({ source: `${parse}(${JSON.stringify(text)})`, arrives: JSON.parse(text) as unknown }))

  const leaf = fc.oneof(plain, fc.constantFrom(...leavesOf(language)))
  const containers = fc.array(fc.constantFrom(...CONTAINERS[language]), { minLength: 1, maxLength: 3 })
  return fc
    .tuple(leaf, containers)
    .map(([first, all]) => all.reduce<Sample>((sample, [template, key]) => inside(template, key, sample), first))
}

/** What depends on the way. */
function specialsOf(language: Language, way: string): Sample[] {
  const bytes = way === 'item' ? [{ source: language === 'ts' ? "Buffer.from('a')" : 'b"a"', arrives: 'bytes 61' }] : []
  if (language === 'py') return [...bytes, { source: 'None', arrives: null }]

  const hole = INPUT_WAYS.includes(way) ? { path: '[1]', fix: 'Send null' } : { arrives: [1, null] }
  return [
    ...bytes,
    { source: 'undefined', arrives: null },
    { source: '[1, undefined]', ...hole },
    { source: '{ done() {} }', path: '.done', fix: 'Call it' },
  ]
}

export interface Route {
  from: Language
  to: Language
  /** The key of the called service. */
  service: string
  send(orders: Order[]): Promise<Outcome[]>
}

let count = 0

/**
 * Sends values one way, and checks each outcome.
 * @param isThorough also sends every type once
 */
export async function checkWay(route: Route, way: string, generated: number, isThorough: boolean): Promise<void> {
  const language = INPUT_WAYS.includes(way) ? route.from : route.to
  const everyType = leavesOf(language).map((sample) => inside('[$]', 0, sample))
  const seed = (fc.readConfigureGlobal().seed ?? 0) + count
  const samples = [
    ...specialsOf(language, way),
    ...(isThorough ? everyType : []),
    ...fc.sample(generatedOf(language), { numRuns: generated, seed }),
  ]

  const outcomes = await route.send(samples.map(({ source }) => ({ to: route.service, way, source, id: `${count++}` })))
  for (const [at, sample] of samples.entries()) {
    const outcome = outcomes[at]
    const place = `${way}: ${sample.source} gave ${JSON.stringify(outcome)}`
    if ('arrives' in sample) assert.deepEqual(outcome, { arrived: sample.arrives }, place)
    else {
      const [, path = ''] =
        / (?:(?:params|data)\.value|value|result|item|progress)([.[]\S*) (?:is|has) /.exec(` ${outcome?.error}`) ?? []
      const isDeep = sample.fix === 'levels deep'
      assert.equal(isDeep ? path.slice(0, sample.path.length) : path, sample.path, place)
      assert.ok(outcome?.error?.includes(sample.fix), place)
    }
  }
}
