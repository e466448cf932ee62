import { existsSync } from 'node:fs'
import { CliError } from '../../../base/errors.ts'
import type { CliContext } from '../../../client/context.ts'
import { launchd } from './launchd.ts'
import type { SystemServiceManager, SystemServiceState } from './service-manager.ts'
import { systemd } from './systemd.ts'

/**
 * Returns this platform's service manager.
 * @throws {CliError} P2P_CLI_USAGE on an unsupported platform
 */
export function managerOf({ platform }: Pick<CliContext, 'platform'>): SystemServiceManager {
  if (platform === 'linux') return systemd
  if (platform === 'darwin') return launchd
  const page = 'see docs/guides/system-service.md for manual setup'
  throw new CliError('P2P_CLI_USAGE', `p2p cannot install a system service on this platform; ${page}`)
}

/** Returns the installed system service, if any. */
export function installedService(
  cli: Pick<CliContext, 'platform'>,
): { manager: SystemServiceManager; state: SystemServiceState } | undefined {
  const manager = cli.platform === 'linux' || cli.platform === 'darwin' ? managerOf(cli) : undefined
  const state = manager?.isHere() ? manager.state() : undefined
  return manager && state && { manager, state }
}

/** @throws {CliError} P2P_CLI_USAGE if the service manager is not running. The message suggests another way to run the node. */
export function requireManager(manager: SystemServiceManager, command: readonly string[]): void {
  if (manager.isHere()) return
  const container = existsSync('/.dockerenv') || existsSync('/run/.containerenv')
  const alternative = container
    ? "In a container, set a restart policy and use this as the container's command"
    : 'Configure your init system to run'
  const message = `Cannot install a system service because ${manager.name} is not running on this machine. ${alternative}: ${command.join(' ')}`
  throw new CliError('P2P_CLI_USAGE', message)
}
