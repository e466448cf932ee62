import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'

/**
 * Makes `existsSync` return false for a path that the permission model denies, as it does for one that a sandbox hides. Packages probe for
 * files such as `/etc/alpine-release` while they load, and do not expect this function to throw.
 */
export function hideDeniedPaths(): void {
  if (process.permission === undefined) return

  const { existsSync } = fs
  fs.existsSync = (path) => {
    try {
      return existsSync(path)
    } catch {
      return false
    }
  }
  syncBuiltinESMExports()
}
