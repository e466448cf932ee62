import { existsSync } from 'node:fs'

/**
 * Whether the shim must wait before it starts a node that has asked for a restart. The Debian package creates this file in the unit's runtime
 * directory while it replaces the program.
 */
export function isRestartPaused(): boolean {
  const runtime = process.env['RUNTIME_DIRECTORY']?.split(':')[0]
  return runtime !== undefined && existsSync(`${runtime}/pause`)
}
