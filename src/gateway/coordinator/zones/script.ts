import { z } from 'zod'
import { messageOf } from '../../../base/errors.ts'
import { SecretMask } from '../../../base/secrets/secret-mask.ts'
import { systemCode } from '../../../base/system/system-errors.ts'
import { runScript } from '../../../platform/os/index.ts'
import {
  type DnsProvider,
  type DnsRecord,
  isWithinZone,
  type NameChange,
  normalised,
  providerError,
} from './provider.ts'

const OUTPUT_CHARACTERS_MAX = 2_000_000
const RECORDS = z.array(
  z.object({
    name: z.string(),
    type: z.string(),
    value: z.string(),
    ttl: z.number(),
    id: z.coerce.string().optional(),
  }),
)

/** A user's program that receives a zone's events. See docs/reference/zones.md. */
export class ZoneScript implements DnsProvider {
  readonly #credential: () => string
  readonly #zone: string
  readonly #path: string

  /** @param credential returns an empty string if the script gets no secret */
  constructor({ credential }: { credential: () => string }, { zone, endpoint }: { zone: string; endpoint: string }) {
    this.#credential = credential
    this.#zone = zone
    this.#path = endpoint
  }

  async read(signal: AbortSignal): Promise<DnsRecord[]> {
    const output = await this.send({ event: 'list' }, signal)
    try {
      const records = RECORDS.parse(JSON.parse(output)).flatMap(normalised)
      if (records.every(({ name }) => isWithinZone(name, this.#zone))) return records
    } catch {
      // The parser's message would quote the output, which may contain the credential.
    }
    const example = JSON.stringify([{ name: `www.${this.#zone}`, type: 'A', value: '203.0.113.1', ttl: 30 }])
    throw providerError(
      `${this.#path} printed no valid records for the event "list". Print JSON with full names, such as ${example}`,
    )
  }

  async apply(changes: readonly NameChange[], signal: AbortSignal): Promise<void> {
    await this.send(
      { event: 'change', changes: changes.map(({ name, add, remove }) => ({ name, add, remove })) },
      signal,
    )
  }

  async send(
    message: { event: 'list' | 'change' | 'gateways'; [field: string]: unknown },
    signal: AbortSignal,
  ): Promise<string> {
    const secret = this.#credential()
    const { event } = message
    try {
      return await runScript(
        this.#path,
        { ...message, zone: this.#zone, ...(secret && { secret }) },
        {
          signal,
          outputCharactersMax: event === 'list' ? OUTPUT_CHARACTERS_MAX : undefined,
          mask: (text) => new SecretMask([secret]).text(text),
        },
      )
    } catch (error) {
      signal.throwIfAborted()
      if (systemCode(error))
        throw providerError(
          `Cannot run ${this.#path} (${systemCode(error)}). Install it on every coordinator, executable by the node's user`,
        )
      throw providerError(`The event "${event}" failed: ${messageOf(error)}`, { isRefusal: event === 'change' })
    }
  }
}
