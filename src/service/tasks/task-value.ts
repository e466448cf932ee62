import { formatBytes } from '../../base/binary/bytes.ts'
import { messageOf } from '../../base/errors.ts'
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
  if (value instanceof UnstorableValue) throw misuseError(`${what} cannot be stored as JSON: ${value.reason}`)

  let text: string | undefined
  try {
    text = JSON.stringify(value)
  } catch (error) {
    const [cause] = messageOf(error).split('\n')
    throw misuseError(`${what} cannot be stored as JSON (${cause}). Return only the fields that you need`)
  }
  if (text === undefined || text.length * 3 <= bytesMax || Buffer.byteLength(text) <= bytesMax) return text

  const sizes = `${formatBytes(Buffer.byteLength(text))}, and the limit is ${formatBytes(bytesMax)}`
  throw misuseError(`${what} has ${sizes}. Put large data in a database or a bucket, and return its name`)
}

export function storedValue(text: string | undefined): unknown {
  return text === undefined ? undefined : JSON.parse(text)
}
