import type { CliContext } from '../../client/context.ts'
import { plain } from '../../client/terminal/style.ts'
import type { PackFlags } from '../service/check-options.ts'
import { EngineCommand } from './engine-command.ts'

/** Whether a node builds the image of a project's service: if the file asks for that, or if this machine has no engine. */
export async function buildsOnNode(
  { cli, flags, signal }: { cli: CliContext; flags: PackFlags; signal: AbortSignal },
  service: string,
): Promise<boolean> {
  if (flags.buildsOnNode) return true

  const engine = await EngineCommand.findIfInstalled(cli, signal)
  if (await engine?.isRunning()) return false

  const reason = engine ? `the engine of ${engine.name} is not running here` : 'this machine has no container engine'
  cli.stderr.write(`A node will build the image of ${plain(service)}, because ${reason}\n`)
  return true
}
