import type { ApiDeployPlan } from '../../api/types.ts'
import { confirm } from '../../client/confirm.ts'
import type { CliContext } from '../../client/context.ts'
import { plain } from '../../client/terminal/style.ts'

/**
 * Asks the questions of plans that would otherwise be carried out.
 * @throws {CliError} P2P_CLI_USAGE if the user declines or there is no terminal
 */
export async function confirmPlans(
  cli: CliContext,
  plans: readonly ApiDeployPlan[],
  flags: { yes?: boolean; force?: boolean },
): Promise<void> {
  if (flags.yes || flags.force) return
  for (const plan of plans) {
    for (const { code, message } of plan.confirmations ?? []) {
      if (code !== 'EMPTY_VOLUMES') await confirm(cli, `${plain(message)}. Continue?`)
    }
  }
}

/**
 * Whether to plan again with `empty_volumes`. `--yes` does not answer this question, and without a terminal the plan's refusal stands.
 * @throws {CliError} P2P_CLI_USAGE if the user declines
 */
export async function wantsEmptyVolumes(
  cli: CliContext,
  plans: readonly ApiDeployPlan[],
  flags: { emptyVolumes?: boolean },
  mayPrompt: boolean,
): Promise<boolean> {
  const asked = plans.flatMap(({ confirmations = [] }) => confirmations.filter(({ code }) => code === 'EMPTY_VOLUMES'))
  if (asked.length === 0) return false
  if (flags.emptyVolumes) return true
  if (!mayPrompt || !cli.input.isTTY) return false
  const reasons = asked.map(({ message }) => plain(message)).join('. ')
  await confirm(cli, `${reasons}. Start with empty volumes?`, '--empty-volumes')
  return true
}
