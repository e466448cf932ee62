import { getBOMEncoding } from '@exodus/bytes/encoding-lite.js'

/**
 * The only rule for turning bytes into text, which is "decode" in the WHATWG Encoding Standard: UTF-8, unless a byte order mark says UTF-16.
 * @param start the first bytes of the text
 * @param fatal makes an invalid byte an error, instead of U+FFFD
 */
export function decoderFor(start: Uint8Array, { fatal = false } = {}): InstanceType<typeof TextDecoder> {
  return new TextDecoder(getBOMEncoding(start) ?? 'utf-8', { fatal })
}

/** Decodes a file that is only searched, so that an invalid byte does no harm. Every line ends in a line feed. */
export function decodeLoosely(bytes: Uint8Array): string {
  return decoderFor(bytes).decode(bytes).replaceAll(/\r\n?/g, '\n')
}

/** Decodes a hand-edited file. Converts lone carriage returns to line feeds. @throws {Error} naming the likely encoding */
export function decodeText(bytes: Uint8Array): string {
  return decodeExactly(bytes).replace(/\r(?!\n)/g, '\n')
}

/** Decodes a secret, or a file that other programs read too. @throws {Error} naming the likely encoding, unless it is UTF-8 */
export function decodeUtf8(bytes: Uint8Array): string {
  if (decoderFor(bytes).encoding !== 'utf-8') throw new Error('the file is saved as UTF-16; save it as UTF-8')
  return decodeExactly(bytes)
}

function decodeExactly(bytes: Uint8Array): string {
  // In UTF-16, each Latin character has a zero byte, which is valid UTF-8 as well.
  if (decoderFor(bytes).decode(bytes.subarray(0, 4)).slice(0, 2).includes('\0'))
    throw new Error('the file is not UTF-8 text, perhaps UTF-16 without a byte order mark; save it as UTF-8')

  try {
    return decoderFor(bytes, { fatal: true }).decode(bytes)
  } catch (cause) {
    throw new Error('the file is not UTF-8 text, perhaps Windows-1252; save it as UTF-8', { cause })
  }
}
