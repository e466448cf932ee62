import { fc } from './fast-check.ts'

/** Parameters for property tests of input validation: few runs, because some messages are large. */
export const FEW_RUNS: fc.Parameters<[unknown]> = { numRuns: 80 }

const LONG_TEXT = 'ä'.repeat(10_000_000)
const LONG_LIST = Array.from({ length: 10_000 }, (_, index) => index)

function deep(levels: number): unknown {
  let value: unknown = 'ground'
  for (let level = 0; level < levels; level++) value = level % 2 === 0 ? [value] : { in: value }
  return value
}

/** A factory for the value, because fast-check itself cannot handle some of these values. */
export type BadPart = () => unknown

/** Values that can appear anywhere in untrusted JSON. */
export const badPart: fc.Arbitrary<BadPart> = fc
  .oneof(
    { weight: 4, arbitrary: fc.constantFrom('__proto__', 'constructor', 'toString', 'hasOwnProperty', '') },
    { weight: 4, arbitrary: fc.constantFrom('\ud800', 'a\udc00b', '\u0000\n\r\u202e', '${config}', '../../x') },
    { weight: 4, arbitrary: fc.constantFrom(null, true, -1, 0.5, 1e308, Number.MAX_SAFE_INTEGER + 2) },
    { weight: 4, arbitrary: fc.constantFrom([], {}, [[]], { toString: 1 }, { length: -1 }) },
    {
      weight: 2,
      arbitrary: fc.constantFrom('{"__proto__":{"a":1}}', '{"constructor":{}}').map((text) => JSON.parse(text)),
    },
    { weight: 1, arbitrary: fc.constantFrom(1, 2).map((times) => deep(1_000 * times)) },
    { weight: 1, arbitrary: fc.constant(LONG_LIST) },
    { weight: 1, arbitrary: fc.constant(LONG_TEXT) },
  )
  .map((part) => () => part)

/** Additional values that code can pass, which JSON cannot represent or would change. */
export const badValue: fc.Arbitrary<BadPart> = fc.oneof(
  badPart,
  fc
    .constantFrom<unknown>(NaN, Infinity, undefined, 5n, Symbol('s'), () => 1, new Date(NaN), new Map([[1, 2]]))
    .map((part) => () => part),
  fc.constantFrom<BadPart>(circle, throwingGetter, throwingProxy, throwingToJson),
)

function circle(): unknown {
  const value: Record<string, unknown> = {}
  value.self = value
  return value
}

function throwingGetter(): unknown {
  return Object.defineProperty({}, 'x', { enumerable: true, get: refuse })
}

function throwingProxy(): unknown {
  return new Proxy({}, { get: refuse, has: refuse, ownKeys: refuse, getPrototypeOf: refuse })
}

function throwingToJson(): unknown {
  return { toJSON: refuse }
}

function refuse(): never {
  throw new Error('This cannot be read')
}

/** Path to a part of a message, as field names and array indexes. */
export type PartPath = readonly (string | number)[]

/** A message in which the part at `path` has been replaced. */
export interface Damaged<T> {
  path: PartPath
  message: T
}

/** Generates the message with one arbitrary part replaced. */
export function withBadPart<T extends object>(
  message: T,
  part: fc.Arbitrary<BadPart> = badPart,
): fc.Arbitrary<Damaged<T>> {
  return fc
    .tuple(fc.constantFrom(...pathsIn(message)), part)
    .map(([path, bad]) => ({ path, message: replaced(message, path, bad()) as T }))
}

function pathsIn(value: unknown, path: PartPath = []): PartPath[] {
  const own: PartPath[] = path.length > 0 ? [path] : []
  if (typeof value !== 'object' || value === null) return own
  const names = Array.isArray(value) ? [...value.keys()] : Object.keys(value)
  return [
    ...own,
    ...names.flatMap((name) => pathsIn((value as Record<string | number, unknown>)[name], [...path, name])),
  ]
}

function replaced(value: unknown, [name, ...rest]: PartPath, part: unknown): unknown {
  if (name === undefined) return part
  const copy = (Array.isArray(value) ? [...value] : { ...(value as object) }) as Record<string | number, unknown>
  copy[name] = replaced(copy[name], rest, part)
  return copy
}
