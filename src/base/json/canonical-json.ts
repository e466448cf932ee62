/** Maximum nesting depth. The limit also prevents endless recursion on cyclic values. */
const DEPTH_MAX = 32

/**
 * Returns canonical JSON (RFC 8785): keys sorted by code unit, no white space. Undefined properties are omitted.
 * @returns undefined unless the value is plain data (strings, finite numbers, booleans, null, arrays and objects) nested at most 32 deep
 */
export function canonicalJson(value: unknown, depth = 0): string | undefined {
  if (value === null || typeof value === 'string' || typeof value === 'boolean') return JSON.stringify(value)
  if (typeof value === 'number') return Number.isFinite(value) ? JSON.stringify(value) : undefined
  if (typeof value !== 'object' || depth > DEPTH_MAX) return undefined
  if (Array.isArray(value))
    return joinParts(
      '[',
      value.map((item: unknown) => canonicalJson(item, depth + 1)),
      ']',
    )
  const prototype: unknown = Object.getPrototypeOf(value)
  if (prototype !== Object.prototype && prototype !== null) return undefined
  const members = Object.entries(value)
    .filter(([, item]) => item !== undefined)
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([key, item]) => {
      const json = canonicalJson(item, depth + 1)
      return json && `${JSON.stringify(key)}:${json}`
    })
  return joinParts('{', members, '}')
}

function joinParts(open: string, parts: (string | undefined)[], close: string): string | undefined {
  return parts.includes(undefined) ? undefined : `${open}${parts.join(',')}${close}`
}
