import { statSync } from 'node:fs'
import { dirname } from 'node:path'
import type { Bind } from './sandbox-view.ts'

/**
 * Shell script that sets up a program's private mounts. Paths marked `r` become read-only. If the program's user cannot traverse a parent
 * directory, the script mounts a substitute directory there that contains only the listed paths.
 */
const SCRIPT = `
set -e
closed=$1
place=$(pwd -P)
shift
if [ -n "$closed" ]; then
  mount -t tmpfs -o mode=755 tmpfs /mnt
  count=0
  for each; do
    [ "$each" != -- ] || break
    path=\${each#?:} count=$((count + 1))
    if [ -d "$path" ]; then mkdir "/mnt/$count"; else : >"/mnt/$count"; fi
    mount -o bind "$path" "/mnt/$count"
  done
  mount -t tmpfs -o mode=755 tmpfs "$closed"
  count=0
  for each; do
    [ "$each" != -- ] || break
    path=\${each#?:} count=$((count + 1))
    if [ -d "/mnt/$count" ]; then mkdir -p "$path"; else mkdir -p "\${path%/*}"; [ -e "$path" ] || : >"$path"; fi
    mount -o move "/mnt/$count" "$path"
  done
  umount /mnt
fi
while [ "$1" != -- ]; do
  path=\${1#?:}
  case $1 in r:*)
    [ -n "$closed" ] || mount -o bind "$path" "$path" || :
    # A user namespace may not take away restrictions that the file system has.
    mount -o remount,bind,ro,nosuid,nodev "$path" || : ;;
  esac
  shift
done 2>/dev/null
shift
while [ "$1" != -- ]; do
  mount -o bind "$1" "$2"
  shift 2
done
shift
# The working directory is still the one below the new mounts.
cd "$place"
exec "$@"
`

export interface MountedPaths {
  /** Directory that the program's user cannot traverse, if any. */
  closed: string | undefined
  readOnly: readonly string[]
  writable: readonly string[]
  binds?: readonly Bind[] | undefined
}

/** Returns a command prefix that sets up these mounts. It must run in its own mount namespace. */
export function mountingPrefix({ closed = '', readOnly, writable, binds = [] }: MountedPaths): string[] {
  const marked = [...readOnly.map((path) => `r:${path}`), ...writable.map((path) => `w:${path}`)]
  const isShown = (each: string): boolean => closed === '' || each.startsWith(`${closed}/`, 2)
  // Mount directories before their contents.
  const paths = [...new Set(marked.filter(isShown))].sort((a, b) => a.length - b.length)
  return [
    '/bin/sh',
    '-c',
    SCRIPT,
    'sh',
    closed,
    ...paths,
    '--',
    ...binds.flatMap(({ source, target }) => [source, target]),
    '--',
  ]
}

/** Finds the topmost parent directory that other users cannot traverse. */
export function closedDirectoryAbove(path: string): string | undefined {
  const above = dirname(path)
  if (above === path) return undefined
  return closedDirectoryAbove(above) ?? ((statSync(above).mode & 0o001) === 0 ? above : undefined)
}
