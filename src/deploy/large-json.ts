/* Plans can exceed one value of the store or one message, but they repeat themselves, so they compress well. */
import { promisify } from 'node:util'
import { constants, deflate, inflate } from 'node:zlib'
import { type ControlStore, getJson, jsonValue, type StoreWrite } from '../base/store/control-store.ts'

const VALUE_BYTES_MAX = 1_024 * 1_024
const DECOMPRESSED_BYTES_MAX = 64 * 1_024 * 1_024

export function compress(json: string | Uint8Array): Promise<Buffer> {
  return promisify(deflate)(json, { level: constants.Z_BEST_SPEED })
}

export async function decompress(bytes: Uint8Array): Promise<string> {
  return (await promisify(inflate)(bytes, { maxOutputLength: DECOMPRESSED_BYTES_MAX })).toString()
}

/**
 * Returns the writes that replace a value in one transaction. One that fits is stored under its key.
 * A larger one is compressed, and stored in parts below that key.
 * @param value undefined deletes it
 */
export async function largeJsonWrites(store: ControlStore, key: string, value: unknown): Promise<StoreWrite[]> {
  const json = value === undefined ? undefined : jsonValue(value)
  const entries = new Map<string, Uint8Array>()
  if (json && json.length <= VALUE_BYTES_MAX) {
    entries.set(key, json)
  } else if (json) {
    const bytes = await compress(json)
    for (let start = 0; start < bytes.length; start += VALUE_BYTES_MAX)
      entries.set(`${key}/${entries.size}`, bytes.subarray(start, start + VALUE_BYTES_MAX))
  }

  const earlier = [key, ...(await store.range(`${key}/`)).map((entry) => entry.key)]
  return [
    ...earlier.filter((each) => !entries.has(each)).map((each): StoreWrite => ({ type: 'delete', key: each })),
    ...[...entries].map(([each, bytes]): StoreWrite => ({ type: 'put', key: each, value: bytes })),
  ]
}

export async function readLargeJson<T>(store: ControlStore, key: string): Promise<T | undefined> {
  const plain = await getJson<T>(store, key)
  if (plain !== undefined) return plain

  const parts = await store.range(`${key}/`)
  if (parts.length === 0) return undefined
  return JSON.parse(await decompress(Buffer.concat(parts.map(({ value }) => value)))) as T
}
