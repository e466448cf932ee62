import { createHmac, type Hmac, timingSafeEqual } from 'node:crypto'
import { CLASS, decodeName, encodeName, encodeRecord, TYPE, uint, type WireRecord, withLength } from './dns-wire.ts'
import { providerError } from './provider.ts'

const KEY = /^hmac-(sha(?:1|224|256|384|512)):([\w-]{1,63}(?:\.[\w-]{1,63})*)\.?:([A-Z\d+/]+={0,2})$/i
/** The difference between the clocks that RFC 8945 recommends to tolerate. */
const FUDGE_S = 300
const ADDITIONAL_COUNT_AT = 10
const ERRORS: Record<number, string> = {
  16: "the signature is wrong (BADSIG). Compare the secret with the server's key",
  17: "the key is unknown (BADKEY). Compare the secret's algorithm and name with the server's key, and check that the key may transfer and update the zone",
  18: 'the clocks differ by over five minutes (BADTIME). Synchronise them',
}

/** Signs one request, and verifies the messages of its response (RFC 8945). The request's signature makes a replay fail. */
export class TsigExchange {
  readonly #hash: string
  readonly #name: string
  readonly #key: Buffer
  #digest: Hmac
  #isFirst = true

  /** @param key `ALGORITHM:NAME:KEY`, as for `nsupdate -y` */
  constructor(key: string) {
    const [, hash, name = '', bytes = ''] = KEY.exec(key.trim()) ?? []
    if (hash === undefined)
      throw providerError(
        /^hmac-md5\b/i.test(key.trim())
          ? 'TSIG keys with hmac-md5 are not supported. Create one with hmac-sha256'
          : 'The secret is not a TSIG key. Set it to ALGORITHM:NAME:KEY, such as hmac-sha256:p2p:BASE64',
      )
    this.#hash = hash.toLowerCase()
    this.#name = name.toLowerCase()
    this.#key = Buffer.from(bytes, 'base64')
    this.#digest = createHmac(this.#hash, this.#key)
  }

  sign(request: Buffer, wallMs: number): Buffer {
    const timers = Buffer.concat([uint(Math.floor(wallMs / 1_000), 6), uint(FUDGE_S)])
    const mac = this.#finish(request, this.#variables(timers))
    const data = Buffer.concat([this.#algorithm(), timers, withLength(mac), request.subarray(0, 2), uint(0, 4)])
    const signed = Buffer.concat([request, encodeRecord(this.#name, { type: TYPE.TSIG, class: CLASS.ANY }, data)])
    signed.writeUInt16BE(1, ADDITIONAL_COUNT_AT)
    return signed
  }

  /**
   * @param last the message's last record
   * @returns false if the message is unsigned, in which case the next signature covers it
   * @throws {Error} with a sentence fragment
   */
  verify(message: Buffer, last: WireRecord | undefined): boolean {
    if (last?.type !== TYPE.TSIG) {
      this.#digest.update(message)
      return false
    }
    const fields = message.subarray(decodeName(message, last.dataAt).end)
    const timers = fields.subarray(0, 8)
    const mac = fields.subarray(10, 10 + fields.readUInt16BE(8))
    const error = fields.readUInt16BE(12 + mac.length)
    if (error !== 0) throw new Error(ERRORS[error] ?? `TSIG error ${error}`)
    const unsigned = Buffer.from(message.subarray(0, last.at))
    unsigned.writeUInt16BE(unsigned.readUInt16BE(ADDITIONAL_COUNT_AT) - 1, ADDITIONAL_COUNT_AT)
    const expected = this.#finish(unsigned, this.#isFirst ? this.#variables(timers) : timers)
    this.#isFirst = false
    if (mac.length === expected.length && timingSafeEqual(mac, expected)) return true
    throw new Error('its response has a wrong signature. Check for a proxy in between')
  }

  /** Returns a signature, which also begins the digest of the next one. */
  #finish(message: Buffer, variables: Buffer): Buffer {
    const mac = this.#digest.update(message).update(variables).digest()
    this.#digest = createHmac(this.#hash, this.#key).update(withLength(mac))
    return mac
  }

  #algorithm(): Buffer {
    return encodeName(`hmac-${this.#hash}`)
  }

  #variables(timers: Buffer): Buffer {
    return Buffer.concat([encodeName(this.#name), uint(CLASS.ANY), uint(0, 4), this.#algorithm(), timers, uint(0, 4)])
  }
}
