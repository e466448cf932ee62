import { readField, TAR_FIELDS, type TarField, tarChecksum } from '../../base/binary/tar-block.ts'
import { bundleError, damagedError } from './bundle-error.ts'
import type { BundleFile, BundleManifest } from './bundle-manifest.ts'
import { nameFault } from './entry-name.ts'

/** Entry types other than regular files, by type flag (POSIX pax, GNU tar), with the reason each is rejected. */
const KINDS: Readonly<Record<string, readonly [reason: string, sentence: string]>> = {
  '1': ['hard-link', 'is a hard link'],
  '2': ['symbolic-link', 'is a symbolic link'],
  '3': ['character-device', 'is a character device'],
  '4': ['block-device', 'is a block device'],
  '5': ['directory', 'is a directory entry; directories are implied by file paths'],
  '6': ['fifo', 'is a named pipe'],
  '7': ['contiguous-file', 'is a contiguous file'],
  g: ['pax-global-header', 'is a global header, which applies to all following entries'],
  x: ['pax-header', 'is an extended header, which could change the name and size of the next entry'],
  X: ['pax-header', 'is an extended header, which could change the name and size of the next entry'],
  D: ['gnu-directory', 'is a GNU directory listing'],
  K: ['gnu-long-link', 'is a GNU long link name, which overrides the link name of the next entry'],
  L: ['gnu-long-name', 'is a GNU long name, which overrides the name of the next entry'],
  M: ['gnu-volume-part', 'continues a file from another archive'],
  N: ['gnu-long-name', 'is an old GNU long name, which overrides the name of the next entry'],
  S: ['sparse-file', 'is a sparse file'],
  V: ['gnu-volume-name', 'is a GNU volume name'],
}

/**
 * Creates the error for an unexpected header. The bundle is rejected regardless; this only finds a helpful explanation.
 * @param expected the next file; undefined if the archive should end here
 */
export function unexpectedEntry(header: Uint8Array, expected: BundleFile | undefined, manifest: BundleManifest): Error {
  if (header.every((byte) => byte === 0))
    return invalid('missing-entry', expected?.path, 'is missing: the archive ends early.')
  const fields = headerFields(header)
  if (fields.checksum !== tarChecksum(header))
    return damagedError('header-checksum', expected?.path, 'has a corrupted header.')
  const { path, type } = fields
  const kind = KINDS[type]
  if (kind) return bundleError('P2P_BUNDLE_ENTRY_FORBIDDEN', kind[0], path, `${kind[1]}. Do not use this bundle.`)
  if (type !== '0') return invalid('unknown-type', path, `has unknown type ${type.charCodeAt(0)}.`)
  const fault = nameFault(path)
  if (fault)
    return bundleError('P2P_BUNDLE_ENTRY_FORBIDDEN', fault.reason, path, `${fault.sentence}. Do not use this bundle.`)
  if (path !== expected?.path) return misplacedError(path, expected, manifest)
  if (fields.sizeBytes !== expected.sizeBytes) {
    return invalid('size-mismatch', path, `does not match the size in the manifest (${expected.sizeBytes} bytes).`)
  }
  if (fields.mode !== (expected.isExecutable ? 0o755 : 0o644)) {
    return invalid('mode', path, `has mode ${fields.mode.toString(8)}: expected 644, or 755 for executables.`)
  }
  return invalid(
    'header-form',
    path,
    'has a non-canonical header, such as one with an owner, a timestamp or a different number format.',
  )
}

function invalid(reason: string, entry: string | undefined, sentence: string): Error {
  return bundleError('P2P_BUNDLE_INVALID', reason, entry, `${sentence} Pack the service again.`)
}

function misplacedError(path: string, expected: BundleFile | undefined, manifest: BundleManifest): Error {
  const isListed = manifest.files.some((file) => file.path === path)
  if (!isListed) return invalid('not-in-manifest', path, 'is not in the manifest.')
  if (!expected || path < expected.path) return invalid('duplicate-entry', path, 'appears twice.')
  return invalid('missing-entry', expected.path, `is missing: found ${JSON.stringify(path)} instead.`)
}

function headerFields(header: Uint8Array) {
  const text = (field: TarField): string => Buffer.from(readField(header, field), 'latin1').toString()
  const number = (field: TarField): number => Number.parseInt(text(field), 8)
  const prefix = text(TAR_FIELDS.prefix)
  const name = text(TAR_FIELDS.name)
  return {
    path: prefix === '' ? name : `${prefix}/${name}`,
    type: readField(header, TAR_FIELDS.type) || '0',
    mode: number(TAR_FIELDS.mode),
    sizeBytes: number(TAR_FIELDS.size),
    checksum: number(TAR_FIELDS.checksum),
  }
}
