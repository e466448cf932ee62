import type { ApiDeployPlan } from '../../api/types.ts'
import { confirm } from '../../client/confirm.ts'
import type { CliContext } from '../../client/context.ts'
import { plain } from '../../client/terminal/style.ts'

/**
 * Prompts the user to grant the permissions that a service requests. Prompts only if the deploy was refused solely because of missing
 * permissions.
 * @returns the values for `--grant`, or undefined if there is nothing to grant or no terminal
 * @throws {CliError} P2P_CLI_USAGE if the user declines
 */
export async function askGrants(cli: CliContext, service: string, plan: ApiDeployPlan): Promise<string[] | undefined> {
  const [refusal, ...others] = plan.refusals
  if (!refusal?.grant || others.length > 0 || !cli.input.isTTY) return undefined
  const grant = refusal.grant.map(plain)
  await confirm(
    cli,
    `${plain(service)} requests ${grant.join(', ')}. Grant these permissions?`,
    `--grant ${grant.join(',')}`,
  )
  return refusal.grant
}
