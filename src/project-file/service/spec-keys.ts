import { CliError } from '../../base/errors.ts'
import type { ServiceKeys } from '../project/service-keys.ts'

type SpecKey = keyof ServiceKeys

/** Returns a key of a service in the form in which the user writes it. */
export type NameOf = (key: SpecKey) => string

/** A problem with one key of a service. The reader of a file adds that key's line. */
export class SpecError extends CliError {
  readonly key: SpecKey

  constructor(key: SpecKey, message: string, options?: { cause: unknown }) {
    super('P2P_CLI_USAGE', message, {}, options)
    this.key = key
  }
}
