import { readlinkSync, realpathSync } from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { tryOr } from '../../base/try-or.ts'
import { isWithin } from '../../base/system/is-within.ts'

/**
 * Whether a link stays inside its root, whatever other such links there are. Its target first climbs through real directories, and then only
 * descends.
 */
export function staysInside(path: string, target: string): boolean {
  const names = target.split('/')
  const climbs = names.findIndex((name) => name !== '..')
  const rest = climbs < 0 ? [] : names.slice(climbs)
  const isPlain = target === '.' || rest.every((name) => !/^\.{0,2}$|[\\:\0]/.test(name))
  return isPlain && names.length - rest.length < path.split('/').length
}

/** Returns a link's target in the form of {@link staysInside}, or undefined if it leaves `root`, which is a real path. */
export function innerTarget(root: string, path: string): string | undefined {
  const absolute = join(root, path)
  const written = readlinkSync(absolute)
  if (staysInside(path, written)) return written
  const real = tryOr(() => realpathSync.native(absolute), resolve(dirname(absolute), written))
  const target = relative(dirname(absolute), real).replaceAll('\\', '/') || '.'
  return isWithin(real, root) && staysInside(path, target) ? target : undefined
}
