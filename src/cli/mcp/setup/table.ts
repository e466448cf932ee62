/** A JSON object or a TOML table. */
export type Table = Record<string, unknown>

/** Whether a parsed value has named members. */
export function isTable(value: unknown): value is Table {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

/**
 * Returns the table at a path, or an empty one if it is missing.
 * @throws {Error} if another kind of value is in the way
 */
export function tableAt(document: unknown, path: readonly string[]): Table {
  if (!isTable(document)) throw new Error('it does not contain an object')

  let table = document
  for (const key of path) {
    const value = table[key] ?? {}
    if (!isTable(value)) throw new Error(`its "${key}" is not an object`)
    table = value
  }
  return table
}
