import { isUtf8 } from 'node:buffer'

/**
 * Decodes a hand-edited text file. Strips a byte order mark and converts lone carriage returns to line feeds.
 * @throws {Error} naming the likely encoding if the file is not UTF-8
 */
export function decodeText(bytes: Uint8Array): string {
  const fault = encodingFault(bytes)
  if (fault !== undefined) throw new Error(fault)
  return new TextDecoder().decode(bytes).replace(/\r(?!\n)/g, '\n')
}

/** Returns an error message that names the likely encoding if the file is not UTF-8. */
export function encodingFault(bytes: Uint8Array): string | undefined {
  if (isUtf16(bytes)) return 'the file is saved as UTF-16; save it as UTF-8'
  return isUtf8(bytes) ? undefined : 'the file is not UTF-8 text, perhaps Windows-1252; save it as UTF-8'
}

/** Recognises a byte order mark, or the zero byte that every Latin character has in UTF-16. */
function isUtf16([first, second]: Uint8Array): boolean {
  if ((first === 0xff && second === 0xfe) || (first === 0xfe && second === 0xff)) return true
  return second !== undefined && (first === 0) !== (second === 0)
}
