import { DeployError } from '../../base/errors.ts'
import { terminalCommand } from '../../platform/os/index.ts'
import type { ServiceCommand } from '../contract/service-command.ts'
import { quoteForShell } from '../../base/text/shell-words.ts'

type Terminal = NonNullable<NonNullable<ServiceCommand['attach']>['terminal']>

/**
 * Wraps a command so that it runs in its own terminal, using `script`.
 * @returns the arguments to run and the environment variables they need
 * @throws {DeployError} P2P_DEPLOY_REFUSED on Windows
 */
export function inTerminal(
  command: readonly string[],
  { columns, rows, type }: Terminal,
): { words: string[]; env: Record<string, string> } {
  // Because its input is not a terminal, `script` creates the new terminal with no size and no echo.
  const line = `stty sane cols ${columns} rows ${rows}; exec ${command.map(quoteForShell).join(' ')}`
  const words = terminalCommand(line)
  if (!words)
    throw new DeployError(
      'P2P_DEPLOY_REFUSED',
      'A node on Windows cannot provide a terminal. Run the command without -t',
    )
  return { words, env: { TERM: type, SHELL: '/bin/sh' } }
}
