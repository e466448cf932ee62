import { existsSync, realpathSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { canReplaceProcess, replaceProcess } from '../platform/os/index.ts'
import { hasShim } from '../runtime/index.ts'
import { packageRoot } from '../client/package-root.ts'

/** They keep the shim's memory small: it has few threads, and frees the buffers of its connections early. */
const SHIM_OPTIONS = ['--max-semi-space-size=1', '--v8-pool-size=1', '--no-opt', '--no-maglev']

/**
 * Whether this process should become a shim. A parent with an IPC channel, such as `p2p local`, supervises the node itself, and a program
 * that calls the CLI with other arguments than its own must not be replaced.
 */
export function needsShim(args: readonly string[]): boolean {
  const isOwnCommand = isDeepStrictEqual(args, process.argv.slice(2))
  return isOwnCommand && process.platform === 'linux' && canReplaceProcess() && process.send === undefined && !hasShim()
}

/** Replaces this process with the shim, which runs the same command as its child. */
export function startShim(args: readonly string[]): never {
  const root = packageRoot()
  const launcher = process.argv[1] as string
  const isSource = import.meta.url.endsWith('.ts')
  const shim = isSource ? ['--conditions=source', join(root, 'bin', 'shim.ts')] : [join(root, 'dist', 'shim.js')]
  // A launcher without a shim has already selected this release, and must not count a second attempt to start it.
  const isSelected = existsSync(launcher) && dirname(dirname(realpathSync(launcher))) !== realpathSync(root)
  const command = [...process.execArgv, launcher, ...args]
  return replaceProcess([...SHIM_OPTIONS, ...shim, ...command], isSelected ? { P2P_PROGRAM: root } : {})
}
