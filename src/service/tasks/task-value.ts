import { formatBytes } from '../../base/binary/bytes.ts'
import { sendable, STORED } from '../../rpc/index.ts'
import { misuseError } from './task-error.ts'

/** Stands for a value that a handler in another language could not convert to JSON. */
export class UnstorableValue {
  readonly reason: string

  constructor(reason: string) {
    this.reason = reason
  }
}

/**
 * Serialises a value that a task stores.
 * @param what names it in the error, such as `The value of step "pay"`
 * @throws {RpcError} P2P_TASK_INVALID
 */
export function storedText(what: string, value: unknown, bytesMax: number): string | undefined {
  if (value === undefined) return undefined

  const errorOf = (problem: string): Error => misuseError(`${what} cannot be stored as JSON: ${problem}`)
  if (value instanceof UnstorableValue) throw errorOf(value.reason)

  const text = JSON.stringify(sendable(value, STORED, errorOf))
  if (text.length * 3 <= bytesMax || Buffer.byteLength(text) <= bytesMax) return text

  const sizes = `${formatBytes(Buffer.byteLength(text))}, and the limit is ${formatBytes(bytesMax)}`
  throw misuseError(`${what} has ${sizes}. Put large data in a database or a bucket, and return its name`)
}

export function storedValue(text: string | undefined): unknown {
  return text === undefined ? undefined : JSON.parse(text)
}
