import { acceptsEncoding } from '../../base/net/accepts-encoding.ts'
import type { Files } from '../../base/files.ts'

/** A file's contents, ready to send. */
export interface CompressedFile {
  /** Content-Encoding of the chosen variant. Undefined if it is uncompressed. */
  encoding?: 'br' | 'gzip'
  body: Uint8Array
}

/** The supported encodings, starting with the one that compresses best. The build writes both compressed variants next to each file. */
const ENCODINGS = [
  { encoding: 'br', suffix: '.br' },
  { encoding: 'gzip', suffix: '.gz' },
] as const

/**
 * Reads the smallest variant of a file that the browser accepts. Returns undefined if the file does not exist.
 * @param accepted the request's Accept-Encoding
 */
export async function readCompressed(
  files: Pick<Files, 'readFile'>,
  path: string,
  accepted: string,
): Promise<CompressedFile | undefined> {
  for (const { encoding, suffix } of ENCODINGS) {
    if (!acceptsEncoding(accepted, encoding)) continue
    const body = await readIfExists(files, path + suffix)
    if (body) return { encoding, body }
  }
  const body = await readIfExists(files, path)
  return body && { body }
}

async function readIfExists(files: Pick<Files, 'readFile'>, path: string): Promise<Uint8Array | undefined> {
  try {
    return await files.readFile(path)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined
    throw error
  }
}
