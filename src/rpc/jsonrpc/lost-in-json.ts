/** Maximum number of values to inspect, because a caller is waiting during the check. */
const PARTS_MAX = 1_000

const REMEDIES: Readonly<Record<string, string>> = {
  Promise: 'await it',
  Map: 'return Object.fromEntries(map)',
  Set: 'return [...set]',
}

/** A nested value that does not survive JSON serialisation. It turns into an empty object, or into an object with numeric keys. */
export interface LostPart {
  /** Path to the value, such as `user.prices`; empty for the top-level value. */
  path: string
  /** Name of the value's class. */
  kind: string
  remedy: string
}

/** Finds a value that JSON would mangle: bytes, a Map, an unawaited Promise, an error, or another object without enumerable content. */
export function lostInJson(value: unknown): LostPart | undefined {
  const parts: [path: string, part: unknown][] = [['', value]]
  for (let visited = 0; visited < PARTS_MAX; visited++) {
    const [path, part] = parts.pop() ?? []
    if (path === undefined) return undefined
    if (typeof part !== 'object' || part === null || typeof (part as { toJSON?: unknown }).toJSON === 'function')
      continue
    const kind = classOf(part)
    if (ArrayBuffer.isView(part))
      return {
        path,
        kind: kind ?? 'bytes',
        remedy: "return [...value], or return a string such as Buffer.from(value).toString('base64')",
      }
    const members = Object.entries(part)
    if (members.length === 0 && kind !== undefined) {
      return { path, kind, remedy: REMEDIES[kind] ?? 'return the fields that the caller needs as a plain object' }
    }
    const available = PARTS_MAX - parts.length
    for (const [name, member] of members.slice(0, available))
      parts.push([path === '' ? name : `${path}.${name}`, member])
  }
  return undefined
}

/** @returns undefined for arrays and plain objects, which have no hidden content */
function classOf(value: object): string | undefined {
  if (Array.isArray(value)) return undefined
  const prototype: unknown = Object.getPrototypeOf(value)
  // Code in another realm has its own `Object`.
  if (typeof prototype !== 'object' || prototype === null || Object.getPrototypeOf(prototype) === null) return undefined
  return value.constructor.name
}
