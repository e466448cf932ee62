/*
 * The outer files of a source bundle are the rest of its repository. A build sees them, but they never become part of
 * its output, and only those that it uses decide whether it is repeated. See docs/adr/0101-whole-repository.md.
 */
import { z } from 'zod'

/** Holds the outer files, by unit. A unit is a file or folder beside the service's own, or beside one that contains it. */
export const OUTER_FOLDER = '.p2p/outer/'
export const OUTER_UNITS_MAX = 256

/** The parts of the outer files that a build has used. A part is a unit's content, or only its {@link namesPart}. */
export const USED_PARTS = z.array(z.string().max(512)).max(2 * OUTER_UNITS_MAX + 1)

/** The part that only says which units there are. */
export const UNIT_LIST_PART = '/'

/** The file with the {@link USED_PARTS}, in the directory to which the build tool packs. */
export const USED_PARTS_NAME = 'used.json'

/** Hashes of a source bundle that has outer files. */
export interface OuterHashes {
  /** Covers the rest of the bundle. */
  ownId: string
  parts: Record<string, string>
}

/** Names the part that has only the paths of a unit's files. */
export function namesPart(unit: string): string {
  return `${unit}/`
}

/** Returns the path in the bundle of a file in a unit. Both arguments start at the top of the repository. */
export function outerPath(unit: string, path: string): string {
  return OUTER_FOLDER + unit.replaceAll('%', '%25').replaceAll('/', '%2F') + path.slice(unit.length)
}

/** Reverses {@link outerPath}. @returns undefined for any other file of a bundle */
export function outerPlace(inBundle: string): { unit: string; path: string } | undefined {
  if (!inBundle.startsWith(OUTER_FOLDER)) return undefined

  const [escaped = '', ...rest] = inBundle.slice(OUTER_FOLDER.length).split('/')
  const unit = escaped.replaceAll('%2F', '/').replaceAll('%25', '%')
  return { unit, path: [unit, ...rest].join('/') }
}
