/* Says why JSON cannot hold a value, and what to send instead. Each text follows the value's path. */

const BYTES = "Send Buffer.from(value).toString('base64'), or yield the bytes from a stream"
const FIELDS = 'Send the fields that the receiver needs in a plain object'
const PRIMITIVE = 'Send value.valueOf()'

/** By the tag in `[object Tag]`, which subclasses inherit, and which does not depend on the realm. */
const FIXES: ReadonlyMap<string, string> = new Map([
  ['Set', 'Send [...value]'],
  ['Map', 'Send Object.fromEntries(value) or [...value]'],
  ['Headers', 'Send Object.fromEntries(value)'],
  ['FormData', 'Send Object.fromEntries(value)'],
  ['URLSearchParams', 'Send String(value)'],
  ['RegExp', 'Send value.source and value.flags'],
  ['Error', 'Send value.message, or throw a ServiceError'],
  ['DOMException', 'Send value.message, or throw a ServiceError'],
  ['Promise', 'Await it'],
  ['Response', 'Send await value.json() or await value.text()'],
  ['Blob', "Send Buffer.from(await value.bytes()).toString('base64')"],
  ['File', "Send Buffer.from(await value.bytes()).toString('base64')"],
  ['Uint8Array', BYTES],
  ['ArrayBuffer', BYTES],
  ['SharedArrayBuffer', BYTES],
  ['DataView', "Send Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString('base64')"],
  ['Number', PRIMITIVE],
  ['String', PRIMITIVE],
  ['Boolean', PRIMITIVE],
])

/** @param value a number that is not finite, a bigint, a symbol or a function */
export function problemOfPrimitive(value: unknown): string {
  if (typeof value === 'number') return cannotHold(String(value), 'Send null or a string')
  if (typeof value === 'bigint') return cannotHold('a BigInt', 'Send String(value)')
  if (typeof value === 'symbol') return cannotHold('a symbol', 'Send a string')
  return cannotHold('a function', 'Call it, or leave it out')
}

/** @returns undefined if the object's content is in its own enumerable properties */
export function problemOfObject(value: object): string | undefined {
  const fix = fixOf(value)
  if (fix === undefined) return undefined

  const name = (value.constructor as { name?: string } | undefined)?.name || tagOf(value)
  return cannotHold(`${/^[AEIO]/.test(name) ? 'an' : 'a'} ${name}`, fix)
}

function fixOf(value: object): string | undefined {
  const known = FIXES.get(tagOf(value))
  if (known !== undefined) return known

  const { then, next, pipe, pipeTo } = value as Record<string, unknown>
  if (typeof then === 'function') return 'Await it'
  if (ArrayBuffer.isView(value)) return 'Send [...value]'
  if (Symbol.iterator in value && typeof next === 'function') return 'Send [...value]'
  if (Symbol.asyncIterator in value && typeof (next ?? pipe ?? pipeTo) === 'function')
    return 'Send await Array.fromAsync(value), or yield its items from a method with stream: true'
  return hasOnlyHiddenState(value) ? `${FIELDS}, or give its class a toJSON method` : undefined
}

/** An object that has methods or getters but no properties keeps its state in private fields or internal slots. */
function hasOnlyHiddenState(value: object): boolean {
  if (Object.keys(value).length > 0) return false

  // The last prototype is `Object.prototype`, of whichever realm.
  let prototype = Object.getPrototypeOf(value) as object | null
  for (; prototype && Object.getPrototypeOf(prototype); prototype = Object.getPrototypeOf(prototype) as object) {
    if (Reflect.ownKeys(prototype).some((key) => key !== 'constructor')) return true
  }
  return false
}

function tagOf(value: object): string {
  return Object.prototype.toString.call(value).slice('[object '.length, -1)
}

function cannotHold(what: string, fix: string): string {
  return `is ${what}, which JSON cannot hold. ${fix}`
}
