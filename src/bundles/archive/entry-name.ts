import { setImmediate as nextTurn } from 'node:timers/promises'
import { bundleError } from './bundle-error.ts'
import { BUNDLE_LIMITS } from './bundle-limits.ts'
import { splitTarPath } from './tar-header.ts'

/** Why a name is not allowed in a bundle. `reason` is machine-readable; `sentence` is worded to follow the name. */
export interface NameFault {
  reason: string
  sentence: string
}

/** Number of files to check per event loop turn. A batch of this size takes about a millisecond. */
export const FILES_PER_TURN = 128

/** Names that Windows reserves for devices, with any extension. Opening such a file would open the device. Superscripts count as digits. */
const RESERVED = /^(con|prn|aux|nul|conin\$|conout\$|clock\$|(?:com|lpt)[0-9\xb9\xb2\xb3])(\.|$)/i
/** Characters that Windows rejects or interprets: drive letters, streams, wildcards and its path separator. */
const SPECIAL = /[<>:"|?*\\]/
const ASCII = /^[ -~]*$/
/** Matches the usual paths, which need no closer look: short ASCII names without special characters, device names or trailing dots. */
const ORDINARY = new RegExp(
  `^(?=.{1,100}$)(?:(?!(?:con|prn|aux|nul|com\\d|lpt\\d)(?:[./]|$))[\\w@+.-]*[\\w@+-](?:/(?!$)|$)){1,${BUNDLE_LIMITS.depthMax}}$`,
  'i',
)
const INVISIBLE = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}\p{Cs}]/u

/**
 * Checks that a path refers to the same file on every system. The path must be relative and normalised, and none of its segments may have a
 * special meaning on any file system.
 */
export function nameFault(path: string): NameFault | undefined {
  if (ORDINARY.test(path)) return undefined
  return formFault(path) ?? path.split('/').map(partFault).find(Boolean) ?? sizeFault(path)
}

function formFault(path: string): NameFault | undefined {
  if (path === '') return fault('empty-name', 'is an empty name')
  if (path.includes('\0')) return fault('nul-character', 'contains a NUL character')
  if (/^[A-Za-z]:/.test(path))
    return fault('drive-letter', 'starts with a drive letter; paths must be relative to the folder')
  if (path.startsWith('//') || path.startsWith('\\\\')) return fault('network-path', 'is a network path')
  if (path.startsWith('/')) return fault('absolute-path', 'is an absolute path; paths must be relative to the folder')
  if (path.includes('\uFFFD')) return fault('not-unicode', 'is not valid UTF-8; rename it')
  if (INVISIBLE.test(path)) return fault('control-character', 'contains a control or invisible character')
  if (path.includes('\\')) return fault('backslash', 'contains a backslash; use "/" as the separator')
  if (path.normalize('NFC') !== path) return fault('unicode-form', 'is not in Unicode normal form C; rename it')
  return undefined
}

function partFault(part: string): NameFault | undefined {
  if (part === '') return fault('empty-part', 'has an empty segment or a trailing "/"')
  if (part === '..') return fault('parent-path', 'escapes the folder with ".."')
  if (part === '.') return fault('dot-path', 'has a "." segment')
  if (SPECIAL.test(part))
    return fault('special-character', 'contains one of < > : " | ? *, which Windows does not allow')
  if (/[. ]$/.test(part))
    return fault('trailing-dot', 'has a segment that ends with a dot or space, which Windows strips')
  if (RESERVED.test(part)) return fault('reserved-name', 'has a name that Windows reserves for a device')
  return undefined
}

function sizeFault(path: string): NameFault | undefined {
  if (path.split('/').length > BUNDLE_LIMITS.depthMax) {
    return fault('too-deep', `is more than ${BUNDLE_LIMITS.depthMax} folders deep`)
  }
  if (Buffer.byteLength(path) > BUNDLE_LIMITS.pathBytesMax || !splitTarPath(path)) {
    return fault(
      'name-too-long',
      `is longer than ${BUNDLE_LIMITS.pathBytesMax} bytes or has a segment longer than 100 bytes`,
    )
  }
  return undefined
}

function fault(reason: string, sentence: string): NameFault {
  return { reason, sentence }
}

/**
 * Checks that every path is allowed and that no two paths collide on any file system. Paths collide if they differ only in case or Unicode
 * form, or if the same name is used for both a file and a directory.
 * @param paths sorted in code unit order
 * @throws {DeployError} P2P_BUNDLE_ENTRY_FORBIDDEN
 */
export async function checkNames(paths: readonly string[]): Promise<void> {
  const spelled = new Map<string, string>()
  const folders = new Set<string>()
  const add = (path: string): void => {
    const folded = fold(path)
    const other = spelled.get(folded)
    if (other === undefined) return void spelled.set(folded, path)
    if (other !== path) {
      throw forbidden(
        path,
        'ambiguous-name',
        `and ${JSON.stringify(other)} are the same name on some systems. Rename one of them.`,
      )
    }
    if (folders.has(path)) throw forbidden(path, 'file-and-folder', 'is used as both a file and a directory.')
    throw forbidden(path, 'duplicate-entry', 'appears twice.')
  }
  for (let index = 0; index < paths.length; index++) {
    if (index % FILES_PER_TURN === FILES_PER_TURN - 1) await nextTurn()
    const path = paths[index] as string
    const found = nameFault(path)
    if (found) throw forbidden(path, found.reason, `${found.sentence}. Do not use this bundle.`)
    for (const folder of newFolders(path, folders)) add(folder)
    add(path)
  }
}

/** Adds a path's parent directories to `known`. @returns the newly added directories, outermost first */
function newFolders(path: string, known: Set<string>): string[] {
  const found: string[] = []
  for (let end = path.lastIndexOf('/'); end > 0; end = path.lastIndexOf('/', end - 1)) {
    const folder = path.slice(0, end)
    if (known.has(folder)) break
    known.add(folder)
    found.unshift(folder)
  }
  return found
}

/**
 * Normalises a name so that two names are equal if any file system could treat them as the same. To be safe, this is stricter than any real
 * file system.
 */
function fold(path: string): string {
  if (ASCII.test(path)) return path.toLowerCase()
  return path.normalize('NFKC').toUpperCase().toLowerCase().normalize('NFKC')
}

function forbidden(path: string, reason: string, sentence: string): Error {
  return bundleError('P2P_BUNDLE_ENTRY_FORBIDDEN', reason, path, sentence)
}
